#!/usr/bin/env bash
# Runs labs without privileges. Run it as root, to prepare the account and the tests' networks.
#
#   scripts/test/rootless.sh builtin ARG…  without a container engine: the nodes run the containers
#   scripts/test/rootless.sh gvisor ARG…   the same with gVisor
#   scripts/test/rootless.sh closed ARG…   the same under a filter that refuses namespaces
#   scripts/test/rootless.sh docker ARG…   with a rootless Docker
#   scripts/test/rootless.sh podman ARG…   with a rootless Podman
#
# Arguments are for go test, for example -run Voting ./integration/volumes. MESHSWARM_TEST_BINARY replaces
# bin/meshswarm, and with IMAGES='redis web' the engine gets only these example images.
set -euo pipefail
cd "$(dirname "$0")/../.."

usage() { sed -n '2,11s/^# \{0,1\}//p' "$0" >&2; exit 2; }
[ $# -ge 2 ] || usage
kind=$1 runtime= refuse=
shift
case $kind in
builtin | docker | podman) ;;
gvisor) runtime=builtin ;;
closed) refuse=namespaces ;;
*) usage ;;
esac
images=() # all
for name in ${IMAGES:-}; do images+=("meshswarm-example/$name:1"); done

[ -n "${MESHSWARM_TEST_BINARY:-}" ] || make --no-print-directory build
scripts/release/build-last.sh >/dev/null
# The accounts may not be able to read this checkout.
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
go run ./integration/internal/images/load -make meshswarm-example/{shell,applications,nameservers}:1
cp -rH --parents examples docs bin/released bin/images/{shell,applications,nameservers}.tar integration/builds/testdata "$dir"
cp "${MESHSWARM_TEST_BINARY:-bin/meshswarm}" "$dir/bin/meshswarm"
[ -z "$refuse" ] || CGO_ENABLED=0 go build -o "$dir/bin/closed" ./integration/internal/closed/run
chmod -R go+rX "$dir"

# as UID:GID ENGINE COMMAND… runs the tests through a command that sets their environment.
as() {
  local kept="MESHSWARM_TEST_STRICT=${MESHSWARM_TEST_STRICT:-} ${MESHSWARM_TEST_ONCE:+MESHSWARM_TEST_ONCE=1}"
  kept+=" MESHSWARM_TEST_BINARY=$dir/bin/meshswarm"
  CGO_ENABLED=0 go test -vet=off -trimpath -count 1 -exec \
    "${*:3} LANG=C.UTF-8 $kept MESHSWARM_TEST_ROOT=$dir MESHSWARM_TEST_ACCOUNT=$1 MESHSWARM_TEST_ENGINE=$2" \
    "${arguments[@]}"
}
arguments=("$@")

# start_podman serves Podman's API for the account, and sets engine. crun refuses machines with both versions of control
# groups.
start_podman() {
  install -d -o "${ids%:*}" "$dir/podman"
  engine=unix://$dir/podman/socket
  scripts/test/account.sh run setsid env -C / sh -c 'echo $$ >"$0" && exec "$@"' "$dir/podman/pid" \
    podman --runtime runc system service --time 0 "$engine" >&2 &
  for _ in $(seq 600); do
    ! DOCKER_HOST=$engine scripts/setup.sh answers || return 0
    sleep 0.1
  done
  echo "rootless: Podman does not answer at $engine" >&2
  return 1
}

# forget_podman_processes removes what Podman expects a reboot to remove: the IDs of its processes in earlier runs. It
# does not start if another process of the account has got the ID of its pause process.
forget_podman_processes() {
  local runtime
  runtime=$(scripts/test/account.sh run printenv XDG_RUNTIME_DIR)
  rm -rf --one-file-system "${runtime:?}"/{libpod,containers}
}

# stop_engines leaves only an engine that ran before.
stop_engines() {
  [ ! -s "$dir/podman/pid" ] || kill -- "-$(cat "$dir/podman/pid")" || true
  [ -n "$ran_before" ] || scripts/test/account.sh stop
  rm -rf "$dir"
}

if [[ $kind = docker || $kind = podman ]]; then
  ran_before=$(scripts/test/account.sh run echo yes 2>/dev/null) || true
  trap stop_engines EXIT
  engine=$(scripts/test/account.sh start)
  engine=${engine#DOCKER_HOST=}
  ids=$(scripts/test/account.sh run sh -c 'echo "$(id -u):$(id -g)"')
  [ -n "$ran_before" ] || forget_podman_processes
  DOCKER_HOST=$engine go run ./integration/internal/images/load "${images[@]}"
  if [ "$kind" = podman ]; then # it cannot import an image with a health check, so it gets Docker's
    [ ${#images[@]} != 0 ] || mapfile -t images < <(docker --host "$engine" images --filter 'reference=meshswarm-example/*' \
      --format '{{.Repository}}:{{.Tag}}')
    docker --host "$engine" save --output "$dir/images.tar" "${images[@]}"
    start_podman
    docker --host "$engine" load --quiet --input "$dir/images.tar" >/dev/null
  fi
  as "$ids" "$engine" env -i $(scripts/test/account.sh run env | grep -v ^PATH=) PATH=/usr/local/bin:/usr/bin:/usr/sbin
  exit
fi

# An account without a name, groups, subordinate IDs, /dev/net/tun and Go.
uid=23456
install -d -m 700 -o $uid -g $uid "$dir/home"
environment=(env -i HOME="$dir/home" XDG_RUNTIME_DIR="$dir/home" PATH=/usr/local/bin:/usr/bin:/bin)
meshswarm() {
  (cd "$dir" && setpriv --reuid $uid --regid $uid --clear-groups --no-new-privs "${environment[@]}" \
    ${refuse:+bin/closed} bin/meshswarm "$@")
}
# The engine of a node without a swarm has the images for all tests. Most labs share it; others have one in each node.
node=unix://$dir/home/socket
meshswarm up --detach --no-swarm --runtime builtin ${runtime:+--oci-runtime $runtime} \
  --data-dir "$dir/home/node" --socket "${node#unix://}"
trap 'meshswarm -H "$node" down --force || true; rm -rf "$dir"' EXIT
engine=unix://$dir/home/node/engine/engine.sock
DOCKER_HOST=$engine go run ./integration/internal/images/load "${images[@]}"
as $uid:$uid "$engine" setpriv --no-new-privs "${environment[@]}" ${runtime:+MESHSWARM_TEST_RUNTIME=$runtime} \
  ${refuse:+MESHSWARM_TEST_REFUSE=$refuse}
