# Continuous integration on GitHub. All that is checked is in .ci/run: run the same on your own machine.
name: CI
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  fast:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
        with: {cache: chart}
      - run: .ci/run check test chart collect

  e2e:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
        with: {cache: e2e}
      # The kubelet and its mount namespace need root.
      - run: sudo --preserve-env=HOME,PATH env "PATH=$PATH" .ci/run e2e
      - run: sudo chown -R "$(id -u):$(id -g)" ~/.cache/numaplace e2e
        if: always()
      - uses: actions/upload-artifact@v7
        if: failure()
        with: {name: e2e-logs, path: e2e/logs, if-no-files-found: ignore}

  # The runner has docker, kubectl, shellcheck, and a Helm for the tutorial. The tests pin kind and their own Helm.
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/setup
        with: {cache: kind}
      - run: cd e2e/kind/module && sudo env "PATH=$PATH" go build -o /usr/local/bin/kind sigs.k8s.io/kind
      - run: sudo --preserve-env=HOME,PATH env "PATH=$PATH" .ci/run tutorial e2e-kind
      - run: sudo chown -R "$(id -u):$(id -g)" ~/.cache/numaplace e2e
        if: always()
      - uses: actions/upload-artifact@v7
        if: failure()
        with: {name: kind-logs, path: e2e/logs, if-no-files-found: ignore}
