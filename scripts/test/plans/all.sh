# The stages of `make test-all` and `make test-long`: the race detector everywhere, and all labs, including those that
# CI leaves out: on Docker, and under accounts without privileges.
# shellcheck shell=bash disable=SC2154 # scripts/test/run.sh has the functions and variables

# `make test` has the tests that only compute, and TestManagersMove, which the race detector leaves out, too. One of
# them has a longer form. The last test needs cgo.
tagged() {
  gotest -run '^TestManyNetworksStayApart$' ./netstack && CGO_ENABLED=1 gotest -run '^TestStaticWithCgo$' ./cmd/meshswarm
}

other_modules() {
  local failed=0
  (cd tools/dist && gotest .) || failed=1
  (cd integration/bench && go build ./... && gotest ./...) || failed=1
  (cd sched/swarmkitbench && go test -vet=off -run '^$' -bench /1000x1000-service -benchtime 1x) || failed=1
  return $failed
}

# Each target gets a number of new inputs, made from its seeds; that takes some seconds. With a limit of time instead,
# Go's fuzzer sometimes reports the limit itself as a failure.
fuzz() {
  local target failed=0 inputs=5000x
  [ "$plan" != long ] || inputs=100000x
  for target in secrets:FuzzArchive raft:FuzzEntry sched/assign:FuzzShare internal/fdpass:FuzzParseRights \
    mesh/device:FuzzMessages agent/snapshot:FuzzManifest engine/build/dockerfile:FuzzPlan \
    state/projectfiles:FuzzWalk agent/snapshot/pgwal:FuzzRead agent/snapshot:FuzzWAL; do
    gotest "./${target%:*}" -run '^$' -fuzz "^${target#*:}\$" -fuzztime "$inputs" -fuzzminimizetime 100x || failed=1
  done
  return $failed
}

seeds() {
  local count=100
  [ "$plan" != long ] || count=500
  gotest -run '^TestSeeds$' ./integration/swarmtest -args -seeds $count
}

data_seeds() {
  local count=30
  [ "$plan" != long ] || count=200
  gotest -run '^TestDataSeeds$' ./integration/swarmtest -args -seeds $count
}

# These run on Debian 13: the quick start and the conformance suite with its engines, and the command for Windows.
trixie='^TestTrixie'

on_trixie() {
  scripts/test/trixie.sh && make --no-print-directory windows &&
    gotest -p 1 -run "$trixie" ./integration/{manual,systemd}
}

prepare_machine
export MESHSWARM_TEST_ENGINE=$docker
prepare images images &
prepare programs programs
wait
stage debian scripts/test/dist.sh --prepare & # the stage dist makes it again if it is gone

# What CI never runs is the most likely to be broken, so it comes first. These labs leave a third of the processors
# idle, so each of their stages has company.
export MESHSWARM_TEST_BINARY=$PWD/bin/meshswarm
(
  renice 10 $BASHPID >/dev/null
  stage laptop scripts/test/laptop.sh -json
  stage modules other_modules
  stage fuzz fuzz
  stage seeds seeds
  stage data-seeds data_seeds
) &
stage rootless-builtin scripts/test/rootless.sh builtin -json
wait $!
stage go-install scripts/test/go-install.sh -json &
stage rootless-docker scripts/test/rootless.sh docker -json
wait
# Alone: the demo's nodes detect failures in seconds, and the load of the main job needs both processors.
stage podman scripts/test/rootless.sh podman -json
stage closed scripts/test/rootless.sh closed -json
AREAS=engines stage gvisor scripts/test/rootless.sh gvisor -json
stage demo env CI=true scripts/demo.sh
stage dist scripts/test/dist.sh
stage trixie on_trixie

mapfile -t raced < <(without ./netstack "${areas[@]}" "${commands[@]}" ./integration/sim)
stage race racing -skip "$computing" -p 3 -parallel 8 ./netstack "${raced[@]}"
# From here on, many nodes share two cores, and the race detector would delay their heartbeats.
stage simulation gotest ./integration/sim -args -agents 60 -tasks 1000 & # it mostly waits
stage commands gotest -parallel 8 "${commands[@]}"
stage tagged tagged
wait
MESHSWARM_TEST_ROOTLESS_FOLLOWS=1 \
  stage alone gotest -p 1 -run "$alone" ./integration/{core,deploys,traffic,upgrade,nodes}

linters &
stage builds gotest ./integration/builds
stage projects gotest ./integration/projects
stage systemd gotest -skip "$trixie" ./integration/systemd
prepare server-images go run ./integration/internal/images/load -make meshswarm-example/{prometheus,rabbitmq,servers}:1
if command -v micromamba >/dev/null; then
  prepare newest-image go run ./integration/internal/images/load meshswarm-example/postgres-newest:1 # labs have no network
  stage newest-postgres gotest ./integration/replication -run Faults/WAL -args -postgres newest -seed 2
  stage newest-recipes gotest ./integration/volumes -run 'Recipes|EveryKindOfData' -args -newest-postgres
fi
MESHSWARM_TEST_ROOTLESS_FOLLOWS=1 stage integration gotest -p 4 -skip "$alone|$trixie" "${together[@]}"
wait
