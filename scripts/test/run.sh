#!/usr/bin/env bash
# Runs the stages of `make check`, `make test` or `make stress` in the working tree. After a failure it goes on, and it
# ends with a report (tools/testrunner). The stages' whole output is in bin/test. This file has what the plans in
# scripts/test/plans share; see docs/contributing/tests.md.
#
#     scripts/test/run.sh check|test|stress
set -uo pipefail
cd "$(dirname "$0")/../.."

plan=${1:-}
[[ $plan =~ ^(check|test|stress)$ ]] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
export CGO_ENABLED=0
unset MESHSWARM_TEST_ONCE # only the rows of CI may leave tests out
export RAPID_SEED=${RAPID_SEED:-1} # the properties get the same cases in every run, so a commit passes or fails
logs=bin/test/$plan
runner=$PWD/$logs/runner
if [ "${2:-}" != guarded ]; then # the guard ends all processes that are left, however this script ends
  rm -rf "$logs"
  go build -o "$runner" ./tools/testrunner || exit
  exec "$runner" guard scripts/test/run.sh "$plan" guarded
fi

. scripts/test/stages.sh
begin_stages

# Only `make check` takes results from Go's cache, which either of these flags turns off.
uncached=(-count=1 -exec "'$runner' guard")
[ "$plan" != check ] || uncached=()
# The limit is for a whole package, and is only there to end a test that hangs. Labs need -run.
gotest() { go test -run . -json -vet=off -timeout 60m "${uncached[@]}" "$@"; }
exec 3>&2

# The areas are the packages that start labs.
areas=($(dirname $(grep -l 'lab\.Main' ./integration/*/*_test.go)))
# Their tests start containers.
engines=(./engine ./agent/worker/executor)
# without PACKAGE… prints all other packages that have tests.
without() {
  go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... |
    sed "s,^$(go list -m),.," | grep -vxFf <(printf '%s\n' "$@")
}

build() {
  rm -f bin/meshswarm-laptop # no test may get an old program
  make --no-print-directory build || { rm -f bin/meshswarm; return 1; }
  local demo=/tmp/meshswarm-demo-$UID # see scripts/demo.sh
  if [ -O "$demo" ] && [ -e "$demo/lab.json" ]; then
    echo "test: removing the nodes of \`make demo\`: the tests need their addresses and the processors" >&3
    bin/meshswarm lab down --force --dir "$demo"
  fi
}

unit_packages() {
  local first=(./netstack ./sched) # they take long, and would otherwise run alone at the end
  printf '%s\n' "${first[@]}"
  without "${first[@]}" "${areas[@]}" "${engines[@]}" ./integration/sim
}

remove_scratch() { chmod -R u+rwX "$scratch"; rm -rf --one-file-system "$scratch"; }

# like_a_newcomer gives the unit tests the same conditions, wherever they run.
like_a_newcomer() {
  # Interrupted tests leave their files. The path is short, because it will contain sockets.
  scratch=$(mktemp -d "${TMPDIR:-/tmp}/XXX") && chmod 1777 "$scratch" || exit
  trap remove_scratch EXIT
  unset MESHSWARM_TEST_STRICT # a unit test that needs more than Go is skipped
  [ "$plan" != check ] || return 0
  export TMPDIR=$scratch  # a new value would empty Go's cache of results
  export RAPID_CHECKS=500 # with -short, a property gets a fifth of them
}

case $plan in
check | test) . scripts/test/plans/test.sh ;;
stress) . scripts/test/plans/stress.sh ;;
esac
report
