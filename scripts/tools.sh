#!/usr/bin/env bash
# Installs what `make test-all` needs, as root on a Debian-like machine. It first says what that is, starts no service,
# and enables none at boot. With --list it only says so. `make demo` and `make test` need none of this.
#
#     scripts/tools.sh [--list] [PROGRAM:PACKAGE…] [GO-PROGRAM…]    they replace the lists below
set -euo pipefail
cd "$(dirname "$0")/.."

# A program or file, and its package. A house rule checks that each package that a test asks for is here.
needs=(
  gcc:gcc /usr/include/stdio.h:libc6-dev # the race detector
  git:git                                # the last release
  dockerd:docker.io iptables:iptables podman:podman crun:crun runc:runc
  newuidmap:uidmap rootlesskit:rootlesskit slirp4netns:slirp4netns useradd:passwd  # accounts without privileges
  ip:iproute2 nft:nftables conntrack:conntrack tinyproxy:tinyproxy-bin             # networks between nodes
  knotd:knot                                                                       # a name server for sites
  gunicorn:gunicorn /usr/lib/python3/dist-packages/socketio:python3-socketio       # programs behind sites
  /usr/lib/python3/dist-packages/requests:python3-requests
  mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs                                            # disks that lose their power
  docker-registry:docker-registry                                                  # counts the requests of deploys
  strace:strace                                                                    # makes a node's disk fail
  chromium:chromium node:nodejs shellcheck:shellcheck                              # the dashboard, the linters
  promtool:prometheus ansible-playbook:ansible /usr/lib/python3/dist-packages/docker:python3-docker # clients
  sshd:openssh-server ssh-keygen:openssh-client sudo:sudo tcsh:tcsh zsh:zsh fish:fish # `node add`, completions
  crontab:cron curl:curl update-ca-certificates:ca-certificates                    # the manual's commands
  rsyslogd:rsyslog                                                                 # the manual's log collector
  openssl:openssl                                                                  # the guide's new password
  /usr/lib/systemd/systemd:systemd dbus-daemon:dbus /usr/share/pam-configs/systemd:libpam-systemd # real shutdowns
  mmdebstrap:mmdebstrap mount:mount                                                # clean systems
)
# Programs in Go that Debian 12 lacks, each with its package in conda-forge and its module. Compose stays at the version
# of the recorded measurements: `go install` refuses its latest releases, whose go.mod excludes modules.
declare -A conda=([rclone]='rclone>=1.65' [oauth2-proxy]='oauth2-proxy>=7.15' [docker-compose]='docker-compose=2.29')
declare -A module=(
  [rclone]=github.com/rclone/rclone@v1.76.1                      # the S3 server for snapshots
  [oauth2-proxy]=github.com/oauth2-proxy/oauth2-proxy/v7@v7.15.6 # a login in front of a site
  [docker-compose]=github.com/docker/compose/v2/cmd@v2.29.7      # only for benchmarks
)
PATH=$PATH:/usr/sbin

say() { echo "tools: $*" | fold -s -w 120 >&2; }

list=
[ "${1:-}" != --list ] || { list=1 && shift; }
packages=() modules=() programs=()
if [ $# != 0 ]; then
  needs=()
  for wanted in "$@"; do
    if [[ $wanted == *:* ]]; then
      needs+=("$wanted")
    elif ! command -v "$wanted" >/dev/null; then
      programs+=("$wanted")
    fi
  done
else
  [[ $(rclone serve s3 --help 2>/dev/null) == *--auth-key* ]] || programs+=(rclone)
  command -v oauth2-proxy >/dev/null || programs+=(oauth2-proxy)
  for dir in .ci/lint integration/monitoring/testdata/browser; do
    [ "$dir/node_modules" -nt "$dir/package-lock.json" ] || modules+=("$dir")
  done
fi
for pair in "${needs[@]}"; do
  [ -e "/${pair%%:*}" ] || command -v "${pair%%:*}" >/dev/null || packages+=("${pair#*:}")
done

[ -z "${packages[*]}" ] || say "to install with apt-get, with what they depend on: ${packages[*]}"
[ -z "${programs[*]}" ] ||
  say "to install, from conda-forge if micromamba is here, otherwise from source: ${programs[*]/#//usr/local/bin/}"
[ -z "${modules[*]}" ] || say "to install with npm, in this checkout: ${modules[*]/%//node_modules}"
[ -z "$list" ] || exit 0
if [ -n "${packages[*]}${programs[*]}" ] && [ $UID != 0 ]; then
  say "only root can install these"
  exit 1
elif [ -n "${packages[*]}" ] && ! command -v apt-get >/dev/null; then
  say "this machine has no apt-get: install the same programs with its package manager"
  exit 1
elif [ -n "${modules[*]}" ] && ! node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' 2>/dev/null; then
  say "the linters and the browser tests need Node.js 26 or later, with npm: install it from nodejs.org"
  exit 1
fi

# enabled prints the links by which systemd and SysV init start services.
enabled() {
  { find /etc/systemd /etc/rc?.d -type l \( -path '*.wants/*' -o -path '*.requires/*' -o -name 'S[0-9]*' \) || true; } \
    2>/dev/null | sort
}

# disable_new undoes what the packages have enabled, even if apt-get has failed halfway.
disable_new() {
  local link
  comm -13 <(echo "$before") <(enabled) | while read -r link; do
    case $link in
    /etc/rc*) [ ! -L "$link" ] || update-rc.d "${link##*/S[0-9][0-9]}" disable ;;
    *) rm -f "$link" ;;
    esac
  done
  [ -z "$policy" ] || rm -f "$policy"
}

if [ -n "${packages[*]}" ]; then
  (
    before=$(enabled) policy=
    trap disable_new EXIT
    if [ ! -e /usr/sbin/policy-rc.d ]; then # it forbids packages to start their services
      policy=/usr/sbin/policy-rc.d
      printf '#!/bin/sh\nexit 101\n' | install /dev/stdin $policy
    fi
    export DEBIAN_FRONTEND=noninteractive
    apt-get update -o Acquire::Retries=3 -qq
    install=(apt-get install -o Acquire::Retries=3 -y -q --no-install-recommends --no-remove "${packages[@]}")
    "${install[@]}" --simulate | sed -n '/^The following NEW/,/ newly installed/p' >&2
    "${install[@]}" >/dev/null
  )
fi

if [ -n "${programs[*]}" ]; then
  scratch=$(mktemp -d)
  trap 'rm -rf "$scratch"' EXIT
fi
for program in "${programs[@]}"; do
  if command -v micromamba >/dev/null; then
    micromamba create -y -q -p "$scratch/$program" --override-channels -c conda-forge "${conda[$program]}" >/dev/null
  else
    CGO_ENABLED=0 GOBIN=$scratch/$program/bin go install "${module[$program]}"
    [ ! -e "$scratch/$program/bin/cmd" ] || mv "$scratch/$program/bin/"{cmd,"$program"} # named after its package
  fi
  install "$scratch/$program/bin/$program" /usr/local/bin/
done

for dir in "${modules[@]}"; do (cd "$dir" && npm ci --ignore-scripts --no-audit --no-fund >/dev/null); done
