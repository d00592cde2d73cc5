#!/usr/bin/env bash
# Installs the programs that some tests need, as root on a Debian-like machine; without them these tests are skipped.
# strace makes a node's disk fail, the built-in engine can run containers with crun and runc, the next three are
# firewalls, NATs and an HTTP proxy between nodes, and the last two make a clean system and sign a release for it.
# TestDashboard drives Chromium with Node.js (20 or later) and the npm packages in integration/monitoring/testdata/browser.
# Prometheus evaluates the alert rules. It, Docker's Python SDK and ansible are clients of a node in TestClients; only
# the long tests need ansible, and LONG=1 installs it. Podman is the engine of TestPodman.
# zsh and fish try the completions. The commands of the manual need cron and curl, and scripts/lint.sh shellcheck.
# `node add` is tested with sshd, sudo, and tcsh as a login shell.
# rclone is the S3 server for snapshots; Debian 12's is too old for that, so it comes from conda-forge.
set -euo pipefail

missing=()
for pair in strace:strace crun:crun runc:runc nft:nftables conntrack:conntrack tinyproxy:tinyproxy-bin \
  chromium:chromium npm:npm promtool:prometheus mmdebstrap:mmdebstrap ssh-keygen:openssh-client podman:podman \
  zsh:zsh fish:fish shellcheck:shellcheck crontab:cron curl:curl sshd:openssh-server sudo:sudo tcsh:tcsh \
  newuidmap:uidmap ${LONG:+ansible-playbook:ansible}; do
  command -v "${pair%%:*}" >/dev/null || missing+=("${pair#*:}")
done
/usr/bin/python3 -c 'import docker' 2>/dev/null || missing+=(python3-docker)
if [ ${#missing[@]} != 0 ] && [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
  export DEBIAN_FRONTEND=noninteractive
  if [ ! -e /usr/sbin/policy-rc.d ]; then # no package starts its service
    trap 'rm -f /usr/sbin/policy-rc.d' EXIT
    printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
    chmod +x /usr/sbin/policy-rc.d
  fi
  { apt-get update -o Acquire::Retries=3 -q &&
    apt-get install -o Acquire::Retries=3 -y -q --no-install-recommends "${missing[@]}"; } >/dev/null ||
    echo "tools: could not install ${missing[*]}" >&2
  if [[ " ${missing[*]} " == *" openssh-server "* ]]; then # nor does the next boot
    update-rc.d ssh disable || true
    systemctl disable ssh.service ssh.socket 2>/dev/null || true
  fi
fi

if ! rclone serve s3 --help 2>/dev/null | grep -e --auth-key >/dev/null; then
  { [ "$(id -u)" = 0 ] && command -v micromamba &&
    micromamba create -y -q -p /opt/meshswarm-rclone --override-channels -c conda-forge 'rclone>=1.65' &&
    ln -sf /opt/meshswarm-rclone/bin/rclone /usr/local/bin/rclone; } >/dev/null ||
    echo "tools: could not install rclone 1.65 or later" >&2
fi

browser=$(dirname "$0")/../integration/monitoring/testdata/browser
if command -v npm >/dev/null && ! [ "$browser/node_modules" -nt "$browser/package-lock.json" ]; then
  (cd "$browser" && npm ci --ignore-scripts --no-audit --no-fund >/dev/null) ||
    echo "tools: could not install the npm packages of TestDashboard" >&2
fi
