#!/usr/bin/env bash
# Builds a release for this machine's architecture, and tries it on a clean Debian without a network, an engine or Go:
# scripts/test/dist-inside.sh runs there. As root, on a Debian-like machine.
#
#     scripts/test/dist.sh [integration/AREA/TEST…]    these labs run there too, with the package and without privileges
#     scripts/test/dist.sh --prepare                   only makes that Debian, which is kept in bin/_systems
set -euo pipefail
cd "$(dirname "$0")/../.."

tests=("${@#integration/}")
# The example images that the labs get.
images=(meshswarm-example/{nginx,probe,redis,web}:1)

scripts/tools.sh
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
root=$dir/root
packages=passwd,cron,openssh-client,busybox-static,rpm,libcap2-bin
clean=bin/_systems/clean-${packages//,/+}.tar
if [ ! -f "$clean" ]; then
  mkdir -p bin/_systems
  mmdebstrap --quiet --variant=essential --include=$packages bookworm "$dir/clean.tar"
  mv "$dir/clean.tar" "$clean"
fi
[ "${1:-}" != --prepare ] || exit 0
scripts/setup.sh
mkdir "$root"
tar -xf "$clean" -C "$root" --exclude './dev/*'
ssh-keygen -q -t ed25519 -N '' -f "$dir/key"
# scripts/test/laptop.sh compiles for these two, too.
make --no-print-directory dist ARCHS="$(go env GOARCH)" LAPTOPS='darwin/arm64 windows/amd64' KEY="$dir/key"
cp -r bin/dist "$dir/key.pub" scripts/test/dist-inside.sh "$root/srv/"
# The notices name Go and each module in the binaries.
go version -m bin/dist/meshswarm-{linux,darwin,windows}-* | awk '$1 == "dep" { print $2, $3 }' | cat - <(echo "Go's standard library") |
  while read -r module; do
    grep -qF "==== $module: " bin/dist/NOTICES.txt || { echo "NOTICES.txt lacks $module" && exit 1; }
  done
# Another version to upgrade to, with the number that TestHandover expects.
program=meshswarm-linux-$(go env GOARCH)
CGO_ENABLED=0 go build -trimpath -ldflags '-s -w -X main.version=99.0.0' -o "$root/srv/next/$program" ./cmd/meshswarm
(cd "$root/srv/next" && sha256sum "$program" >SHA256SUMS)
go run ./integration/internal/images/load "${images[@]}"
docker save --output "$root/srv/images.tar" "${images[@]}"
mkdir "$root/srv/tests"
[ $# = 0 ] || CGO_ENABLED=0 go test -vet=off -trimpath -c -o "$root/srv/tests/" $(printf './%s\n' "${@%/*}")
cp "$(command -v docker)" "$root/srv/tests/" # the client, which only the tests have in their PATH
chmod -R a+rX "$root/srv"
# Not chroot: the kernel allows no user namespaces there. All processes end with the first one.
unshare --mount --net --pid --fork --kill-child sh -ec '
  mount --bind "$0" "$0" && cd "$0"
  mount -t proc proc proc && mount --rbind /dev dev && mount --rbind /sys sys && mount -t tmpfs -o mode=755 run run
  pivot_root . mnt && /bin/busybox umount -l /mnt
  exec /usr/bin/env -i PATH=/usr/sbin:/usr/bin bash /srv/dist-inside.sh "$@"' "$root" "${tests[@]}"
