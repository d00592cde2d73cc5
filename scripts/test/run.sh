#!/usr/bin/env bash
# Runs the stages of a plan. After a failure it goes on, and it ends with a report (tools/testrunner). The stages' whole
# output is in bin/test. This file has what the plans in scripts/test/plans share; see docs/contributing/tests.md.
#
#     scripts/test/run.sh check|test|stress|ci|all|long
set -uo pipefail
cd "$(dirname "$0")/../.."

plan=${1:-}
[[ $plan =~ ^(check|test|stress|ci|all|long)$ ]] || { sed -n '2,5s/^# \{0,1\}//p' "$0" >&2; exit 2; }
export CGO_ENABLED=0
unset MESHSWARM_TEST_ONCE # only ci.sh may leave tests out
# The properties get the same cases in every run, so that a commit passes or fails. `make test-long` draws new ones.
if [ "$plan" = long ]; then export MESHSWARM_TEST_LONG=1; else export RAPID_SEED=${RAPID_SEED:-1}; fi
logs=bin/test/$plan
runner=$PWD/$logs/runner
if [ "${2:-}" != guarded ]; then # the guard ends all processes that are left, however this script ends
  case $plan:${RESUME:-0} in
  all:1 | long:1) [ -d "$logs" ] || echo "test: there is no earlier run in $logs, so all stages run" ;;
  *:0 | check:* | test:* | stress:* | ci:*) rm -rf "$logs" ;;
  *) echo "test: RESUME is $RESUME, but must be 0 or 1" >&2 && exit 2 ;;
  esac
  go build -o "$runner" ./tools/testrunner || exit
  exec "$runner" guard scripts/test/run.sh "$plan" guarded
fi

. scripts/test/stages.sh
begin_stages

# Only `make check` takes results from Go's cache, which either of these flags turns off.
uncached=(-count=1 -exec "'$runner' guard")
[ "$plan" != check ] || uncached=()
# The limit is for a whole package, and is only there to end a test that hangs. On two slow cores, integration/volumes
# can take over 40 minutes, because it shares them with four other packages.
# Labs need -run. A stage's own filter replaces this one.
gotest() { go test -run . -json -vet=off -timeout 60m "${uncached[@]}" "$@"; }
# `make test` has given each property its 100 cases; races show in fewer.
cases=20
[ "$plan" != long ] || cases=100
racing() { CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 RAPID_CHECKS=$cases gotest -race "$@"; }
exec 3>&2

# The areas are the packages that start labs. The longest come first, so that none of them is left alone at the end,
# and those that keep the processors busy alternate with those that mostly wait.
areas=(./integration/{volumes,released,manual,firewalls,managers,runtimes,services,traffic,engines,trust,monitoring})
areas+=(./integration/{certificates,compat,faults,replication,upgrade,laptop,recovery,chaos,nodes,power,network,clients})
areas+=($(dirname $(grep -l 'lab\.Main' ./integration/*/*_test.go)))
# These do little at once, and start the binary or read files again and again, which is slow with the race detector.
commands=(./cmd/meshswarm ./cmd/internal/stack ./cmd/compose ./tools/house)
# These only compute, in one goroutine or on a test's clock, and are very slow with the race detector. It sees
# the same code in the other tests of their packages.
computing='^Test(ManyNetworksStayApart|LineIsFilled|LineIsShared|Space|TooManyDirectories|Scenarios'
computing+='|VolumeSetsProperty|Years|LongBase)$'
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

images() {
  go run ./integration/internal/images/load &&
    go run ./integration/internal/images/load -make meshswarm-example/{shell,applications,daemons,apt,languages,mail}:1
}

programs() { build && make --no-print-directory laptop && scripts/release/build-last.sh; }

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

# prepare_machine installs the tools, and starts Docker. The engines that the plan starts end with it.
prepare_machine() {
  if [ $UID != 0 ]; then
    scripts/tools.sh --list
    echo "test: these tests need root, for their networks, accounts and engines; \`make test\` does not" >&2
    exit 1
  fi
  echo "test: this also starts Docker while it runs, and adds the account meshswarm-rootless" \
    "(scripts/test/account.sh remove)"
  scripts/tools.sh || exit
  if scripts/setup.sh answers; then
    trap 'scripts/engine.sh stop' EXIT
  else
    trap 'scripts/engine.sh stop; scripts/setup.sh stop' EXIT
  fi
  scripts/setup.sh || exit
}

# These need both processors for their load, or measure memory.
alone='^Test(Core|Deploys|MainJob|UpdateLosesNothing|Handover|HandoverFromRelease|Memory)$'
# The other areas. Builds run at a low priority: beside other labs they starve, and take many times as long. The
# lab with systemd has a stage of its own.
mapfile -t together < <(printf '%s\n' "${areas[@]}" | grep -vE '/(builds|projects|core|systemd)$')
docker=unix:///var/run/docker.sock

# The linters only compile, on the processor time that the other stages leave.
linters() { stage lint scripts/test/idle.sh make --no-print-directory lint; }

case $plan in
check | test) . scripts/test/plans/test.sh ;;
stress) . scripts/test/plans/stress.sh ;;
ci) . scripts/test/plans/ci.sh ;;
all | long) . scripts/test/plans/all.sh ;;
esac
report
