#!/usr/bin/env bash
# Installs Debian 13 in bin/_systems/trixie for the labs that need it, from the mirror that this machine's apt uses. As root.
# It does nothing if the directory was made by this version of the script. Remove the directory to get newer packages.
set -euo pipefail
cd "$(dirname "$0")/../.."

dir=bin/_systems/trixie # with the underscore, `go ./...` does not search it
packages=(
  systemd-sysv dbus dbus-user-session libpam-systemd openssh-server sudo cron iproute2 procps ca-certificates curl
  docker.io docker-cli
  podman crun uidmap passt catatonit
  wine wine64
)
! cmp -s scripts/test/trixie.sh $dir/made-by || exit 0

# Another distribution has no mirror of Debian, and mmdebstrap then uses its default.
# shellcheck disable=SC2016 # apt expands it
mapfile -t mirror < <(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
echo "trixie: installing Debian 13 in $dir" >&2
rm -rf --one-file-system $dir
install -d -m 700 $dir # no other account gets at its set-user-ID programs
# It mounts /proc and /sys in the directory. In their own namespace, they vanish even if it is killed.
unshare --mount mmdebstrap --quiet --variant=minbase --include="${packages[*]}" \
  --aptopt='Acquire::Languages "none"' --dpkgopt=force-unsafe-io \
  --dpkgopt='path-exclude=/usr/share/'{doc,man,locale}'/*' trixie $dir/root "${mirror[@]}"
cp scripts/test/trixie.sh $dir/made-by
