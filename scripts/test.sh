#!/usr/bin/env bash
# Runs the tests, with the race detector if there is a C compiler, which Go needs for it. Without a Docker engine the
# tests that need one are skipped; in CI that is a failure. LONG=1 runs the long forms, too (CONTRIBUTING.md).
set -euo pipefail
cd "$(dirname "$0")/.."

if scripts/setup.sh; then
  demo=/tmp/meshswarm-demo-$(id -u) # see scripts/demo.sh
  if [ -O "$demo" ] && [ -e "$demo/lab.json" ]; then
    echo "test: stopping the nodes of \`make demo\`: the tests need their addresses" >&2
    bin/meshswarm lab down --force --dir "$demo"
  fi
  go run ./integration/images/load
  [ "${CI:-}" != true ] || scripts/clients.sh # otherwise TestClients says what it needs
elif [ "${CI:-}" = true ]; then
  echo "test: CI without a Docker engine is a failure" >&2
  exit 1
else
  echo "test: no Docker engine: the tests that need one are skipped" >&2
fi

scripts/tools.sh

# The same settings as those of the program, so that its packages are not compiled again. `make lint` runs vet.
plain() { CGO_ENABLED=0 go test -vet=off -trimpath "$@"; }
racing() { CGO_ENABLED=1 go test -vet=off -race "$@"; }
if ! command -v "${CC:-gcc}" >/dev/null; then
  echo "test: no C compiler: no race detector (apt-get install gcc libc6-dev)" >&2
  racing() { plain "$@"; }
fi
short=-short commands=plain
[ -z "${LONG:-}" ] || short=-short=false commands=racing

plain ./integration -run '^TestHouse' # they only read files, ten times faster without the race detector
mapfile -t rooms < <(go list ./... | grep -Ev '/(integration|integration/sim|cmd/compose|cmd/meshswarm)$')
racing $short -p 2 -timeout 15m "${rooms[@]}"
# These do little at once, and start the program or read files again and again: ten times slower with the race detector.
$commands $short -timeout 15m ./cmd/compose ./cmd/meshswarm
plain ./agent/manager -run TestManagersMove # the race detector leaves it out
# The simulation and the integration tests run last and alone: many nodes share two cores, and the race detector must not
# delay their heartbeats. So the nodes run bin/meshswarm without it; the tests of the packages above cover them.
plain -timeout 10m ./integration/sim -args -agents 60 -tasks 1000
scripts/released.sh >/dev/null # TestUpgrade starts with this version
MESHSWARM_TEST_BINARY=$PWD/bin/meshswarm $commands $short -skip '^TestHouse' -timeout 45m ./integration
