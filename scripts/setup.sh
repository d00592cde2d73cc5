#!/usr/bin/env bash
# Makes sure that a Docker engine answers: the one at DOCKER_HOST, or the machine's. As root it installs and starts the
# distribution's engine if there is none, without enabling it at boot.
#
#     scripts/setup.sh [answers|stop]    answers only checks; stop ends the engine that this script has started
set -euo pipefail

log=/var/log/meshswarm-dockerd.log
# The commands that undo the start.
undo=/run/meshswarm-dockerd.undo

say() { echo "setup: $*" >&2; }
die() { say "$*"; exit 1; }

host=${DOCKER_HOST:-}
if [ -z "$host" ]; then
  host=unix:///var/run/docker.sock
  own=${XDG_RUNTIME_DIR:-/run/user/$(id -u)}/docker.sock
  if [ "$(id -u)" != 0 ] && [ -S "$own" ]; then host=unix://$own; fi
fi

reachable() {
  if command -v curl >/dev/null && [[ $host == unix://* ]]; then
    curl -fsS --max-time 5 --unix-socket "${host#unix://}" http://docker/_ping >/dev/null 2>&1
  else
    docker -H "$host" version >/dev/null 2>&1
  fi
}

case ${1:-} in
'') ;;
answers) reachable; exit ;;
stop) [ ! -e $undo ] || { sh $undo; rm $undo; }; exit ;;
*) die "usage: setup.sh [answers|stop]" ;;
esac

if reachable; then exit 0; fi
[ -z "${DOCKER_HOST:-}" ] || die "no Docker engine answers at DOCKER_HOST=$DOCKER_HOST: start it, or unset DOCKER_HOST"
[ $UID = 0 ] || die "no Docker engine answers this account at $host: start a rootless engine, or set DOCKER_HOST"

"$(dirname "$0")/tools.sh" dockerd:docker.io iptables:iptables curl:curl
say "starting Docker; \`scripts/setup.sh stop\` ends it"
# Docker turns forwarding on, and changes its policy to DROP.
network="echo $(cat /proc/sys/net/ipv4/ip_forward) >/proc/sys/net/ipv4/ip_forward
iptables $(iptables -S FORWARD | sed -n 1p)"
if [ -d /run/systemd/system ]; then
  stop="systemctl stop docker.socket docker $(systemctl is-active --quiet containerd || echo containerd)"
  systemctl start docker
else
  setsid dockerd >$log 2>&1 </dev/null &
  runs="grep -qs ^dockerd /proc/$!/cmdline"
  stop="$runs && kill $!; while $runs; do sleep 0.1; done"
fi
printf '%s\n' "$stop" "$network" >$undo
for _ in $(seq 1200); do # over two minutes, for busy machines
  if reachable; then exit 0; fi
  sleep 0.1
done
die "the Docker engine does not answer at $host: see $log, or journalctl -u docker"
