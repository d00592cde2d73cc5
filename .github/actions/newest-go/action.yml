name: newest-go
description: Installs the newest patch release of the Go version in go.mod, which itself names only the oldest.

runs:
  using: composite
  steps:
    - id: series
      shell: bash
      run: sed -nE 's/^go ([0-9]+\.[0-9]+).*/version=\1.x/p' go.mod >>"$GITHUB_OUTPUT"
    - uses: actions/setup-go@v7
      with:
        go-version: ${{ steps.series.outputs.version }}
        check-latest: true
        cache: false # nothing from another run gets into a release
