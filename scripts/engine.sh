#!/usr/bin/env bash
# Starts or stops the engine that labs use by default: the built-in engine of a node without a swarm, for this account.
# A start replaces the one that runs with a copy of bin/meshswarm, or of MESHSWARM_TEST_BINARY, and loads the example
# images into it. With DIR, it is another engine, which labs use only through MESHSWARM_TEST_ENGINE.
#
#     scripts/engine.sh start|stop [DIR]
set -euo pipefail
cd "$(dirname "$0")/.."

# integration/internal/lab knows this path. It is short, because it will contain sockets.
dir=${2:-/tmp/meshswarm-engine-$UID}

stop() {
  [ -e "$dir" ] || return 0
  [ -O "$dir" ] || { echo "engine: $dir belongs to another account: remove it" >&2 && exit 1; }
  [ ! -S "$dir/socket" ] || "$dir/meshswarm" --host "unix://$dir/socket" down --force || true # it may have died
  rm -rf --one-file-system "$dir"
}

start() {
  stop
  mkdir -m 700 "$dir"
  install "${MESHSWARM_TEST_BINARY:-bin/meshswarm}" "$dir/meshswarm"
  "$dir/meshswarm" up --detach --no-swarm --runtime builtin --data-dir "$dir/node" --socket "$dir/socket"
  DOCKER_HOST=unix://$dir/node/engine/engine.sock go run ./integration/internal/images/load
}

case ${1:-} in
start) start ;;
stop) stop ;;
*) sed -n '2,6s/^# \{0,1\}//p' "$0" >&2 && exit 2 ;;
esac
