#!/usr/bin/env bash
# The demonstration: three nodes on this machine, a web service of six replicas that counts visits in redis, reached
# through every node. Then a container dies, then a node. The containers run on Docker or Podman if one answers, else in
# the nodes themselves. Except in CI, the script leaves the nodes running, and prints how to continue.
# It needs only Go, so examples/counter stands in for redis.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0

lab=/tmp/meshswarm-demo-$(id -u)
meshswarm=$PWD/bin/meshswarm
export MESHSWARM_HOST=unix://$lab/node1/meshswarm.sock

bold='' blue='' plain=''
if [ -t 1 ]; then bold=$'\033[1m' blue=$'\033[36m' plain=$'\033[0m'; fi
title() { printf '\n%s== %s%s\n' "$bold" "$*" "$plain"; }
run() { printf '%s$ %s%s\n' "$blue" "${*/#$meshswarm/meshswarm}" "$plain"; "$@"; }
die() { echo "demo: $*" >&2; exit 1; }

# get ADDRESS [PATH] prints the body of one page, or fails.
get() {
  local line body=
  exec 3<>"/dev/tcp/$1/8080" || return 1
  printf 'GET %s HTTP/1.0\r\n\r\n' "${2:-/}" >&3
  while IFS= read -t 5 -r line <&3; do body=${line%$'\r'}; done
  exec 3>&-
  [ -n "$body" ] && echo "$body"
}

# visits N [NODES] sends N requests to the nodes in turn, and counts the answers of each replica.
visits() {
  local i
  for i in $(seq "$1"); do get "127.0.0.$((i % ${2:-3} + 1))" /name 2>/dev/null || echo "no answer"; done | sort | uniq -c
}

replicas() { "$meshswarm" service ls --filter name=web --format '{{.Replicas}}'; }

# wait_for WORD ARGUMENT… waits until a command prints the word. A count of missing replicas is too brief to wait for.
wait_for() {
  local deadline=$((SECONDS + 60))
  until [[ $("$meshswarm" "${@:2}") == *"$1"* ]]; do
    [ $SECONDS -lt $deadline ] || die "meshswarm $2 $3 does not show $1 after 60 s"
    sleep 0.1
  done
}

# wait_replicas WANTED waits until service ls shows this number, and prints how long it took.
wait_replicas() {
  local start=${EPOCHREALTIME/./} now
  while [ "$(replicas)" != "$1" ]; do
    now=${EPOCHREALTIME/./}
    [ $((now - start)) -lt 60000000 ] || die "web has $(replicas) replicas after 60 s, not $1: meshswarm service ps web --no-trunc"
    sleep 0.1
  done
  now=${EPOCHREALTIME/./}
  printf 'web has %s replicas, after %d.%d s\n' "$1" $(((now - start) / 1000000)) $(((now - start) / 100000 % 10))
}

title "Preparing: the program and two images"
images=(meshswarm-example/{counter,web}:1)
make --no-print-directory build
go run ./integration/internal/images/load -make "${images[@]}"
if [ -e "$lab" ] && [ ! -O "$lab" ]; then die "$lab belongs to another account"; fi
if [ -e "$lab/lab.json" ]; then
  echo "removing the previous demonstration"
  "$meshswarm" lab down --force --dir "$lab"
fi

title "Three nodes on this machine, each with its own address"
if ! run "$meshswarm" lab up --dir "$lab"; then
  [ -n "${DOCKER_HOST:-}" ] || exit 1
  echo "The nodes did not start with DOCKER_HOST=$DOCKER_HOST. They can run the containers themselves:"
  [ ! -e "$lab/lab.json" ] || "$meshswarm" lab down --force --dir "$lab"
  run "$meshswarm" lab up --runtime builtin --dir "$lab"
fi
run "$meshswarm" node ls
# The images have a health check every second, which takes much of a small machine. The built-in engine runs the first one
# early, whatever the interval is; Docker waits for an interval.
health=()
case $("$meshswarm" node inspect --format '{{.Description.Engine.EngineVersion}}' self) in
meshswarm-*)
  echo "No other container engine answers here: the nodes run the containers themselves."
  health=(--health-interval 10s)
  ;;
*) echo "The containers run on this machine's engine." ;;
esac

title "The first node gets the images; the others copy what they lack"
DOCKER_HOST=$MESHSWARM_HOST go run ./integration/internal/images/load "${images[@]}"

title "A network, redis, and six replicas of a web service on a published port"
echo "A small Go program stands in for redis, so that nothing has to be downloaded."
run "$meshswarm" network create --driver overlay shop
run "$meshswarm" service create --detach --no-resolve-image --name redis --network shop "${health[@]}" \
  meshswarm-example/counter:1
run "$meshswarm" service create --no-resolve-image --name web --replicas 6 --network shop --publish 8080:8080 \
  --update-monitor 100ms --restart-delay 0s "${health[@]}" meshswarm-example/web:1
run "$meshswarm" service ps web

title "Every node answers; redis is found by its name and counts"
for node in 1 2 3; do
  echo "http://127.0.0.$node:8080/ -> $(get 127.0.0.$node)"
done
echo "60 visits over the three nodes, by replica:"
visits 60

title "A container dies"
run "$meshswarm" exec web.1 /web crash || [ $? = 137 ] # the container may take the command with it
wait_for Failed service ps web --format '{{.CurrentState}}'
echo "Its task has failed. 12 visits meanwhile:"
visits 12
wait_replicas 6/6

title "A node dies"
run "$meshswarm" lab kill node3 --dir "$lab"
wait_for Down node ls --format '{{.Status}}'
echo "12 visits over the other two nodes:"
visits 12 2
wait_replicas 6/6
run "$meshswarm" service ps web --filter desired-state=running
run "$meshswarm" lab start node3 --dir "$lab"
run "$meshswarm" node ls

title "Done"
if [ "${CI:-}" = true ]; then
  run "$meshswarm" lab down --dir "$lab"
  exit 0
fi
cat <<END
The three nodes keep running. To try them:

    export MESHSWARM_HOST=$MESHSWARM_HOST
    export PATH=$PWD/bin:\$PATH
    meshswarm service ps web
    meshswarm service scale web=12
    meshswarm service logs --follow web
    DOCKER_HOST=\$MESHSWARM_HOST docker service ls     # the docker command does the same

To stop and remove them: $meshswarm lab down --dir $lab
END
