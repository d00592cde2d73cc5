#!/usr/bin/env bash
# Runs a benchmark for `make bench-NAME`. To add one, write a function bench_NAME. It gets the flags in BENCH, and the
# comment above it that begins with "##" is its entry in `make bench-help`.
#
#     scripts/bench/run.sh NAME [FLAG…]
#
## make bench-NAME [OPTION=VALUE…] [BENCH='FLAG…']
##
## BENCH has flags for the benchmark's program. Most need root. Those marked * write their results into
## docs/reference/measurements.md, unless they get flags.
##
set -euo pipefail
cd "$(dirname "$0")/../.."

record=(-results docs/reference/measurements.md)

build() { make --no-print-directory build; }

# load_images NAME… makes example images, and loads them into the engine. make_images only makes their files.
load_images() {
  local images=("${@/#/meshswarm-example/}")
  go run ./integration/internal/images/load "${images[@]/%/:1}"
}
make_images() {
  local images=("${@/#/meshswarm-example/}")
  go run ./integration/internal/images/load -make "${images[@]/%/:1}"
}

# measure AREA PATTERN ROUNDS TIMEOUT [FLAG…] runs the matching benchmarks of an area, with a fresh binary.
measure() {
  build || return
  CGO_ENABLED=0 go test "./integration/$1" -run - -bench "$2" -benchtime "$3x" -timeout "$4" -v -args "${@:5}"
}

## dataplane   the data plane beside its peers; also `make bench`. BENCH=-short for one quick round
bench_dataplane() {
  build
  scripts/bench/dataplane.sh "$@"
}

## sched       the scheduler and swarmkit's on the same loads; BENCH='-long -huge' for the large ones, too
bench_sched() {
  go test -run - -bench Schedule -benchtime 3x ./sched

  cd sched/swarmkitbench
  go vet ./...
  go test -run - -bench . -benchtime 1x -timeout 2h . "$@"
}

## managers *  the time to recover from the death of the leader of three managers; KILLS=50
bench_managers() {
  measure managers LeaderDeath "${KILLS:-50}" 30m "${@:-${record[@]}}"
}

## engines *   the built-in engine beside Docker; ROUNDS=7
bench_engines() {
  load_images load nginx postgres probe redis
  measure engines Engines "${ROUNDS:-7}" 60m "${@:-${record[@]}}"
}

## builds      builds beside `docker build`, and an edit beside Compose; BENCH='-edits 5'
bench_builds() {
  scripts/setup.sh
  scripts/tools.sh
  scripts/tools.sh docker-compose
  sh integration/builds/testdata/debian.sh bin/images/debian
  make_images shell

  measure builds 'Builds|Edit' 1 40m "$@"
}

## commands *  everyday commands from a laptop, beside the last release, Compose, rsync and restic; BENCH=-short for
##             small inputs. ONLY=trips|ssh|edit|path|chain|scale|cp|restore|packs|pull shortens it, and records nothing
bench_commands() {
  scripts/setup.sh
  scripts/tools.sh ip:iproute2 sshd:openssh-server ssh:openssh-client crontab:cron rsync:rsync restic:restic \
    docker-compose rclone
  scripts/release/build-last.sh >/dev/null
  make_images shell

  [ -n "${ONLY:-}" ] || set -- "${@:-${record[@]}}"
  measure commands "Commands/^(${ONLY:-.*})\$" 1 45m "$@"
}

## logs        a search in 1 GB of kept logs beside `zstdcat | grep`, and what keeping costs a task
bench_logs() {
  make --no-print-directory engine
  export MESHSWARM_TEST_ENGINE=${MESHSWARM_TEST_ENGINE:-unix:///tmp/meshswarm-engine-$UID/node/engine/engine.sock}

  measure services Logs 1 60m "$@"
}

## relay *     a path through a manager beside the direct one
bench_relay() {
  scripts/setup.sh
  scripts/tools.sh
  load_images load probe

  measure firewalls Relay 1 30m "${@:-${record[@]}}"
}

## sites *     sites beside Caddy, nginx and Traefik; BENCH='-before PATH' compares with another binary instead
bench_sites() {
  local proxies=$PWD/bin/proxies pattern=Sites
  scripts/tools.sh wrk:wrk h2load:nghttp2-client nginx:nginx knotd:knot
  if [ ! -x "$proxies/bin/traefik" ] && command -v micromamba >/dev/null; then
    micromamba create -y -p "$proxies" -c conda-forge traefik caddy
  fi
  load_images nginx probe site tools

  [[ " $*" != *" -before"* ]] || pattern=SitesAgainstBefore
  PATH=$proxies/bin:$PATH measure traffic "$pattern" 5 45m "${@:-${record[@]}}"
}

## sleep       the first byte from a sleeping stack, and what the key costs. ONLY=Crowd or Cache fills 3 GiB instead
bench_sleep() {
  scripts/setup.sh
  scripts/tools.sh wrk:wrk ip:iproute2 docker-compose
  load_images shell nginx

  if [ "${ONLY:-}" = Crowd ]; then
    make_images wiki
    measure sleep SleepCrowd 1 60m "$@"
    return
  fi
  if [ "${ONLY:-}" = Cache ]; then
    measure sleep SleepCache 1 90m "$@"
    return
  fi
  measure sleep 'SleepWake|SleepRate' 9 15m "$@"
  measure sleep SleepIdle 1 20m "$@"
}

## memory      what slow downloads and idle clients cost, and a manager in 512 MiB under ten times its budget
bench_memory() {
  load_images site
  measure traffic 'SlowDownloads|Overload|IdleClients' 1 40m "$@"
}

## overload    a stalled leader, slow disks and starved nodes, throttled by control groups (v1)
bench_overload() {
  local area failed=0
  make_images tools

  for area in managers nodes; do
    measure $area 'StalledLeader|SlowDisks|KilledNode|ThrottledNodes' 1 30m "$@" || failed=1
  done
  return $failed
}

## idle *      what idle swarms, tasks and health checks cost, beside the last release and Docker;
##             ONLY=empty|10-services|100-services|task and WINDOW=1m shorten it, and record nothing
bench_idle() {
  scripts/setup.sh
  scripts/release/build-last.sh >/dev/null

  [ -z "${WINDOW:-}" ] || set -- -window "$WINDOW" "$@"
  [ -n "${ONLY:-}" ] || set -- "${@:-${record[@]}}"
  measure nodes "Idle/${ONLY:-}" 1 0 "$@"
}

## small *     100 services on three nodes with 1 GiB and a quarter of a core, under deploys;
##             LASTS=30m changes its length, and records nothing
bench_small() {
  [ -z "${LASTS:-}" ] || set -- -lasts "$LASTS" "$@"
  measure nodes SmallMachines 1 0 "${@:-${record[@]}}"
}

bench_help() { sed -n 's/^## \{0,1\}//p' scripts/bench/run.sh; }

name=${1:-help}
if ! declare -F "bench_$name" >/dev/null; then
  echo "bench: there is no benchmark $name" >&2
  bench_help >&2
  exit 2
fi
"bench_$name" "${@:2}"
