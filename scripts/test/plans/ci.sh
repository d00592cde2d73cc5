# The stages of .ci/run after `make test` and `make demo`: a lab for each feature, the compatibility checks and the
# linters. Labs use the built-in engine unless the engine is their subject. Those that call skiptest.NotInCI, and the
# repetitions, run only in all.sh.
# shellcheck shell=bash disable=SC2154 # scripts/test/run.sh has the functions and variables

# The arguments with which `go test` runs the unit tests that `make test` has skipped in the minimal system.
skipped=$("$runner" skipped bin/test/bare) || { echo "test: run scripts/test/bare.sh test first" >&2 && exit 1; }
mapfile -t skipped <<<"$skipped"

# changed_directories prints the directories in which Go files have changed since RACE_SINCE, which is a commit. The
# default is four hours before the last commit.
changed_directories() {
  local hours=4 base=${RACE_SINCE:-}
  [ -n "$base" ] || base=$(git rev-list -1 --before="@$(($(git log -1 --format=%ct) - hours * 3600))" HEAD)
  [ -n "$base" ] || base=$(git hash-object -t tree /dev/null) # the history is shorter: all files are new
  git diff --name-only "$base" -- '*.go' | sed 's,^,./,; s,/[^/]*$,,' | sort -u
}

changed=$(changed_directories) || exit
mapfile -t raced < <(without "${areas[@]}" "${commands[@]}" ./integration/sim | grep -xF "$changed")

# Compiling for the race detector can take as long as its tests, so it gets the time that earlier stages leave.
compile_raced() {
  [ ${#raced[@]} = 0 ] || CGO_ENABLED=1 scripts/test/idle.sh go list -race -test -export "${raced[@]}"
}

# These take long with the race detector, and other tests of their packages run the same code.
slow_when_raced='^Test(DataSeeds|DeployModel|LargeDeploy|ReleasedData|Seeds)$'

race_changed() {
  [ ${#raced[@]} != 0 ] || { echo "no package has changed" && return; }
  racing -short -skip "$computing|$slow_when_raced" -p 3 -parallel 8 "${raced[@]}"
}

other_units() {
  local failed=0 unraced
  gotest -p 3 -parallel 8 "${skipped[@]}" || failed=1
  mapfile -t unraced < <(printf '%s\n' "${engines[@]}" | grep -vxF "$changed") # the stage race runs the others
  [ ${#unraced[@]} = 0 ] || gotest -parallel 8 "${unraced[@]}" || failed=1
  (cd tools/dist && gotest .) || failed=1
  return $failed
}

on_docker() { MESHSWARM_TEST_ENGINE=$docker gotest "$@"; }

prepare_machine
unset MESHSWARM_TEST_ENGINE
export MESHSWARM_TEST_ONCE=1
{
  compile_raced >/dev/null 2>&1 # the stage race reports any error
  linters
} &
linting=$!
stage images images & # only labs need them
imaging=$!
stage programs programs
export MESHSWARM_TEST_BINARY=$PWD/bin/meshswarm
stage simulation gotest ./integration/sim -args -agents 60 -tasks 1000 & # it mostly waits
stage units other_units
wait $! $imaging

stage engine scripts/engine.sh start
stage alone gotest -p 1 -run "$alone" ./integration/{deploys,traffic,upgrade,nodes}
stage builds gotest ./integration/builds
# Each of these three leaves the processors idle for much of its time.
stage projects gotest ./integration/projects &
projects=$!
AREAS=engines stage mixed scripts/test/rootless.sh docker -json &
mixed=$!
stage systemd gotest ./integration/systemd
wait $projects $mixed
stage race race_changed
stage integration gotest -p 5 -skip "$alone" "${together[@]}"

# The load of the main job needs both processors.
stage main-docker on_docker -run '^TestMainJob$' ./integration/traffic
for setting in podman gvisor closed; do
  AREAS=traffic stage "main-$setting" scripts/test/rootless.sh $setting -json
done
wait $linting
