#!/usr/bin/env bash
# The command line without a node: builds and vets it for macOS and Windows.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# The tests need Linux, so an overlay hides them from vet.
find . -path ./bin -prune -o -name '*_test.go' -printf '"%p":""\n' | paste -sd, |
  sed 's/.*/{"Replace":{&}}/' >"$dir/overlay"
for target in darwin/arm64 windows/amd64; do
  (
    export GOOS=${target%/*} GOARCH=${target#*/}
    go build -ldflags '-s -w' -o "$dir/binary" ./cmd/meshswarm
    size=$(stat -c %s "$dir/binary")
    echo "$target: $size bytes"
    # The binary with a node has over 80 MB. This notices a heavy dependency that the commands do not need.
    [ "$size" -le 35000000 ] || { echo "that is more than 35 MB" && exit 1; }
    go list -deps -f '{{with .Module}}{{if .Main}}{{$.ImportPath}}{{end}}{{end}}' ./cmd/meshswarm |
      xargs go vet -overlay "$dir/overlay"
  )
done
