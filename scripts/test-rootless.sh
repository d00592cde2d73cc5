#!/usr/bin/env bash
# Runs the integration tests without privileges. Run it as root, to prepare the accounts.
#
#   scripts/test-rootless.sh builtin [ARG…]   without a container engine: the nodes run the containers
#   scripts/test-rootless.sh docker [ARG…]    the main job with a rootless Docker; swarms that also have other engines
#
# Arguments are for the test program, for example -test.run NAME. MESHSWARM_TEST_BINARY replaces bin/meshswarm.
# LONG=1 runs the long forms, too.
set -euo pipefail
cd "$(dirname "$0")/.."

# Neither the engine nor privileges matter to these tests of managers, the scheduler and certificates, or they belong to
# the other kind.
elsewhere='House|BadInput|Drills|EvilNode|ExternalCA|Listeners|Managers|Memory|Mixed|Orchestration|OtherListeners'
elsewhere+='|Podman|RemovedNode|Roles|SecretDriver|StorageFails|Swarm|Trust|Upgrade|Access|Dashboard'
# scripts/test-dist.sh runs these without privileges and without an engine, with the installed package.
elsewhere+='|Handover|MainJob'
short=-test.short=false
if [ -z "${LONG:-}" ] && [ $# -le 1 ]; then
  short=-test.short
  # These are about the data plane or the API more than about the engine.
  elsewhere+='|ClientAddress|Clients|DockerCLI|DownUp|Failures|Monitoring|Nginx|Resume|UpdateLosesNothing'
  elsewhere+='|Secrecy|Stack'
fi

kind=${1:-}
shift || true
case $kind in
builtin)
  tests=(-test.skip "^Test($elsewhere)")
  echo "left to the other jobs: ${elsewhere//|/, }" >&2
  ;;
docker) tests=(-test.run 'TestMainJob|TestPodman|TestMixedSwarm') ;;
*) sed -n '2,8s/^# \{0,1\}//p' "$0" >&2; exit 2 ;;
esac

[ -n "${MESHSWARM_TEST_BINARY:-}" ] || make --no-print-directory build
# The accounts may not be able to read this checkout.
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
chmod 755 "$dir"
install -m 755 "${MESHSWARM_TEST_BINARY:-bin/meshswarm}" "$dir/meshswarm"
CGO_ENABLED=0 go test -vet=off -trimpath -c -o "$dir/integration.test" ./integration
cp -r examples docs "$dir"
mkdir "$dir/integration" # tests look for ../examples and ../docs
chmod -R go+rX "$dir"
tests=("$dir/integration.test" $short -test.timeout 35m "${tests[@]}" "$@")
variables=(MESHSWARM_TEST_BINARY="$dir/meshswarm")

if [ "$kind" = docker ]; then
  engine=$(scripts/rootless.sh start)
  engine=${engine#DOCKER_HOST=}
  DOCKER_HOST=$engine go run ./integration/images/load
  checkout=$PWD
  cd "$dir/integration"
  "$checkout/scripts/rootless.sh" run env MESHSWARM_TEST_ENGINE="$engine" "${variables[@]}" "${tests[@]}"
  exit
fi

# An account without a name, groups, subordinate IDs, /dev/net/tun and Go.
uid=23456
install -d -m 700 -o $uid -g $uid "$dir/home"
account() {
  (cd "$dir/integration" && setpriv --reuid $uid --regid $uid --clear-groups --no-new-privs env -i HOME="$dir/home" \
    XDG_RUNTIME_DIR="$dir/home" PATH=/usr/local/bin:/usr/bin:/bin LANG=C.UTF-8 ${CI:+CI="$CI"} "${variables[@]}" "$@")
}
# The engine of a node without a swarm has the images for all tests. Most labs share it; others have one in each node.
node=unix://$dir/home/socket
account "$dir/meshswarm" up --detach --no-swarm --runtime builtin --data-dir "$dir/home/node" --socket "${node#unix://}"
trap 'account "$dir/meshswarm" -H "$node" down || true; rm -rf "$dir"' EXIT
engine=unix://$dir/home/node/engine/engine.sock
DOCKER_HOST=$engine go run ./integration/images/load
variables+=(MESHSWARM_TEST_ENGINE="$engine")
account "${tests[@]}"
