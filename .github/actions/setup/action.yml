name: Set up
description: Installs Python and Go, and restores the Go programs that earlier runs of the job have built.
inputs:
  cache:
    description: Jobs with the same name share their builds.
    required: true
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with: {python-version: "3.15"}
    - uses: actions/setup-go@v7
      id: go
      with: {go-version: "1.27", cache: false}
    # A cache cannot be updated, so its key has every input of the builds' own keys.
    - uses: actions/cache@v6
      with:
        path: ~/.cache/numaplace
        key: >-
          ${{ inputs.cache }}-${{ runner.arch }}-go${{ steps.go.outputs.go-version }}-${{
          hashFiles('**/go.mod', '**/go.sum', 'e2e/**/*.go', 'e2e/**/*.sh', 'tests/chart/**/*.go') }}
