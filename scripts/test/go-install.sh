#!/usr/bin/env bash
# Installs the last commit by its module path with a plain `go install`, cgo on, and runs tasks with that program: on
# Docker, and as an ordinary account on the built-in engine, with the native runtime and gVisor. As root.
#
# Arguments are for go test, for example -json.
set -euo pipefail
cd "$(dirname "$0")/../.."

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
module=$(go list -m)
commit=$(git rev-parse HEAD)
# git gets the module from this checkout.
CGO_ENABLED=1 GOBIN=$dir GOPRIVATE=$module GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$PWD.insteadOf" \
  GIT_CONFIG_VALUE_0="https://$module" GIT_ALLOW_PROTOCOL=file go install "$module/cmd/meshswarm@$commit"

want=$(git show HEAD:cmd/meshswarm/VERSION)
[[ $want != *-dev ]] || want+=+${commit:0:7}
got=$("$dir/meshswarm" --host "$dir/no-node" version --format '{{.Version}}')
[ "$got" = "$want" ] || { echo "FAIL the version is $got, want $want" && exit 1; }
echo "ok   version $got"

scripts/setup.sh
go run ./integration/internal/images/load
export MESHSWARM_TEST_STRICT=1 MESHSWARM_TEST_BINARY=$dir/meshswarm
# TestVolumes copies files, for which the built-in engine runs the program inside the container.
tests=(-short -run '^(TestMainJob|TestVolumes)$' "$@")
# Other stages run the main job on the first two engines.
areas=(volumes ${MESHSWARM_TEST_LONG:+traffic})
MESHSWARM_TEST_ENGINE=unix:///var/run/docker.sock CGO_ENABLED=0 \
  go test -vet=off -trimpath -count 1 "${tests[@]}" "${areas[@]/#/./integration/}"
AREAS=${areas[*]} scripts/test/rootless.sh builtin -skip= "${tests[@]}"
AREAS='traffic volumes' scripts/test/rootless.sh gvisor "${tests[@]}"
