#!/bin/sh
# Fills a directory for BenchmarkBuilds, as root: base.tar is a Debian with apt, and debs has the packages to install.
set -e
packages='python3 curl ca-certificates make'
mkdir -p "$1/debs"
cd "$1"
[ ! -e packages ] || exit 0
mmdebstrap --quiet --variant=minbase --include=procps,openssh-client \
  --customize-hook="chroot \"\$1\" apt-get clean" \
  --customize-hook="chroot \"\$1\" apt-get install -qq --download-only --no-install-recommends $packages" \
  --customize-hook='sync-out /var/cache/apt/archives debs' bookworm base.tar
for deb in debs/*%*; do # apt writes the colon of an epoch as %3a, which a URL would decode
  [ ! -e "$deb" ] || mv "$deb" "$(echo "$deb" | tr % _)"
done
echo "$packages" >packages
