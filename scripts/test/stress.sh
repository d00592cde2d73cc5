#!/usr/bin/env bash
# Repeats a test beside a busy loop for each processor, until it fails or has passed RUNS times (default 20).
#
#     scripts/test/stress.sh PACKAGE TEST [RUNS]
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,4s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
cd "$(dirname "$0")/../.."
export CGO_ENABLED=0
make --no-print-directory build
listed=$(go test -vet=off -list "^$2\$" "$1")
[[ $listed == Test* ]] || { echo "stress: $1 has no test $2" >&2 && exit 2; }
if [ -z "${MESHSWARM_TEST_ENGINE:-}" ] && grep -qs 'lab\.Main' "$1"/*_test.go; then
  trap 'scripts/engine.sh stop' EXIT
  scripts/engine.sh start
fi
for _ in $(seq "$(nproc)"); do
  while kill -0 $$ 2>/dev/null; do :; done & # it ends with this script
done
go test -vet=off -failfast -timeout 2h -count "${3:-20}" -run "^$2\$" "$1"
