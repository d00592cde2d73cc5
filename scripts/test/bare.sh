#!/usr/bin/env bash
# Runs `make TARGET` for each target as a newcomer would: on the files of the last commit without their history, as an
# ordinary account, in a system that has Go, make, a shell and its basic commands, and no network. It fails if
# `make test` leaves a process or a temporary file. Run it as root on a Debian-like machine; it installs nothing.
#
# The system shares Go's caches with this machine. The logs of `make test` are copied to bin/test/bare.
#
#     scripts/test/bare.sh TARGET…
set -euo pipefail
account=23458

if [ $$ = 1 ] && [ "$0" = /bare.sh ]; then # inside, as the account
  cd ~/meshswarm
  for target; do
    began=$SECONDS
    make "$target"
    echo "bare: make $target took $((SECONDS - began)) s"
    [ "$target" = test ] || continue
    shopt -s nullglob dotglob
    for left in /proc/[0-9]* /tmp/*; do
      [ "$left" = /proc/1 ] || { echo "bare: make test has left $left" && exit 1; }
    done
  done
  exit
fi

[[ $# != 0 && $UID = 0 ]] || { sed -n '2,8s/^# \{0,1\}//p' "$0" >&2 && exit 2; }
cd "$(dirname "$0")/../.."
go mod download
root=$(mktemp -d) cache=$(go env GOCACHE)
mkdir -p "$cache"
owner=$(stat -c %u "$cache/..")
finish() {
  chown -R "$owner" "$cache"
  rm -rf bin/test/bare
  mkdir -p bin/test
  cp -r "$root/home/ada/meshswarm/bin/test/test" bin/test/bare 2>/dev/null || true # not all targets have logs
  rm -rf --one-file-system "$root"
}
trap finish EXIT

mkdir -p "$root"/{dev,etc,mnt,proc,run,sys,tmp,usr/{bin,local/go},home/ada/{meshswarm,.cache/go-build,go/pkg/mod}}
chmod 755 "$root"
chmod 1777 "$root/tmp"
ln -s usr/bin "$root/bin"
dpkg-query --listfiles bash coreutils dash grep make sed | grep -E '^(/usr)?/bin/.' | xargs cp -L -t "$root/usr/bin"
cp -t "$root/run" "$(command -v umount)" "$(command -v setpriv)" # only to enter the system
{ ldd "$root"/usr/bin/* "$root"/run/* 2>/dev/null || true; } | grep -oP '\s\K/\S+' | sort -u |
  xargs cp -L --parents -t "$root"
printf 'root:x:0:0::/root:/bin/sh\nada:x:%d:%d::/home/ada:/bin/bash\n' $account $account >"$root/etc/passwd"
printf 'root:x:0:\nada:x:%d:\n' $account >"$root/etc/group"
echo '127.0.0.1 localhost' >"$root/etc/hosts"
cp scripts/test/bare.sh "$root"
git archive HEAD | tar -x -C "$root/home/ada/meshswarm"
chown -R $account:$account "$root/home/ada"
chown -R $account "$cache"

# Not chroot: the kernel allows no user namespaces there. All processes end with the first one.
enter() {
  mount --bind "$root" "$root"
  cd "$root"
  mount --bind -o ro "$(go env GOROOT)" usr/local/go
  mount --bind -o ro "$(go env GOMODCACHE)" home/ada/go/pkg/mod
  mount --bind "$cache" home/ada/.cache/go-build
  mount -t proc proc proc
  mount --rbind /dev dev
  mount --rbind /sys sys
  ip link set lo up
  pivot_root . mnt
  /run/umount --lazy --no-mtab /mnt
  exec /run/setpriv --reuid $account --regid $account --clear-groups --no-new-privs --pdeathsig KILL /usr/bin/env -i \
    HOME=/home/ada PATH=/usr/local/go/bin:/usr/bin GOPROXY=off bash /bare.sh "$@"
}
export root cache account
export -f enter
unshare --mount --net --pid --fork --kill-child bash -ec 'enter "$@"' bash "$@"
