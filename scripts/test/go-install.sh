#!/usr/bin/env bash
# Installs the last commit in bin/installed, by its module path with a plain `go install` and with cgo on, and checks
# the version that the program reports.
set -euo pipefail
cd "$(dirname "$0")/../.."

dir=$PWD/bin/installed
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
