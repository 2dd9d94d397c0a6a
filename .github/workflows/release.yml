# Publishes a tag vX.Y.Z. The steps are targets of release.mk: run the same on your own machine.
#
# The default is this repository's owner on ghcr.io. For another registry, set the variables REGISTRY, REGISTRY_OWNER
# and REGISTRY_USER, and the secret REGISTRY_PASSWORD.
name: Release
on:
  push: {tags: ["v[0-9]+.[0-9]+.[0-9]+"]}
permissions: {contents: read}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
      - name: Compare the tag with the version and the changelog
        run: |
          test "$GITHUB_REF_NAME" = "v$(make --silent version)"
          make --silent release-notes
      - uses: ./.github/actions/setup
        with: {cache: chart}
      - run: .ci/run check test chart

  publish:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions: {contents: write, packages: write}
    env:
      REGISTRY: ${{ vars.REGISTRY || 'ghcr.io' }}
      OWNER: ${{ vars.REGISTRY_OWNER || github.repository_owner }}
      SOURCE: ${{ github.server_url }}/${{ github.repository }}
    steps:
      - uses: actions/checkout@v7
        with: {persist-credentials: false}
      - uses: actions/setup-python@v7
        with: {python-version: "3.15"}
      # The runner has buildah, helm and gh.
      - run: sudo apt-get update -q && sudo apt-get install -y -q qemu-user-static
      - run: make dist
      - name: Log in to the registry
        env:
          LOGIN: ${{ vars.REGISTRY_USER || github.actor }}
          PASSWORD: ${{ env.REGISTRY == 'ghcr.io' && github.token || secrets.REGISTRY_PASSWORD }}
        run: |
          buildah login --username "$LOGIN" --password-stdin "$REGISTRY" <<<"$PASSWORD"
          helm registry login --username "$LOGIN" --password-stdin "$REGISTRY" <<<"$PASSWORD"
      - run: make publish
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          make --silent release-notes >"$RUNNER_TEMP/notes.md"
          cd dist
          awk '{print $2}' SHA256SUMS |
            xargs gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file "$RUNNER_TEMP/notes.md" SHA256SUMS

  # A new package on ghcr.io is private. If this job fails, make both packages public and run it again.
  pull-anonymously:
    needs: publish
    if: (vars.REGISTRY || 'ghcr.io') == 'ghcr.io'
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    env:
      OWNER: ${{ vars.REGISTRY_OWNER || github.repository_owner }}
    steps:
      - run: docker pull "ghcr.io/${OWNER,,}/numaplace:${GITHUB_REF_NAME#v}"
      - run: helm show chart "oci://ghcr.io/${OWNER,,}/charts/numaplace" --version "${GITHUB_REF_NAME#v}"
