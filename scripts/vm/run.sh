#!/bin/sh
# Tries the package of `make dist`, `boot on` and the built-in engine in a virtual machine with systemd and control
# groups of version 2. As root, on Debian with qemu-system-x86, mmdebstrap and e2fsprogs. Without /dev/kvm it takes
# minutes. The machine's files are in bin/vm.
#
#   scripts/vm/run.sh            runs scripts/vm/systemd.sh in the machine
#   scripts/vm/run.sh FILE       runs another script there
#   LSM=apparmor|selinux …   makes it a Debian 13 with that security module, firewalld and Podman
#   NFS=1 …                  adds an NFS server, and the tools for quotas
#   ACCEL=tcg scripts/vm/run.sh  emulates the processor, where KVM inside another virtual machine fails
set -eu
cd "$(dirname "$0")/../.."
test=${1:-scripts/vm/systemd.sh}
dir=bin/vm
mkdir -p $dir
for command in qemu-system-x86_64 mmdebstrap mke2fs; do
	command -v $command >/dev/null || {
		echo "$command is missing: apt install qemu-system-x86 mmdebstrap e2fsprogs" >&2
		exit 1
	}
done

suite=bookworm packages=linux-image-cloud-amd64,systemd-sysv,dbus-user-session,libpam-systemd,iproute2,busybox-static,curl
options="systemd.show_status=1 no_timer_check" size='-m 1536'
if [ -n "${LSM:-}" ]; then
	suite=trixie packages=$packages,sudo,apparmor,firewalld,podman,uidmap,passt,selinux-basics,selinux-policy-default
	options="$options security=$LSM enforcing=1" size='-m 3072 -smp 2'
fi
system=$suite
[ -z "${NFS:-}" ] || system=$suite-nfs packages=$packages,nfs-kernel-server,quota

if [ ! -f $dir/$system.tar ]; then
	echo "installing Debian in $dir"
	mmdebstrap --quiet --variant=minbase --aptopt='Acquire::Languages "none"' \
		--dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/man/*' \
		--include=$packages $suite $dir/new.tar
	mv $dir/new.tar $dir/$system.tar
fi

root=$(mktemp -d $dir/root.XXXXXX)
trap 'rm -rf "$root" $dir/disk' EXIT
tar -xf $dir/$system.tar -C "$root" --xattrs --xattrs-include '*' --exclude './dev/*'
mv "$root"/boot/vmlinuz-* $dir/vmlinuz
mv "$root"/boot/initrd.img-* $dir/initrd
chroot "$root" useradd --create-home --uid 1000 --shell /bin/bash user
mkdir -p "$root"/var/lib/systemd/linger
touch "$root"/var/lib/systemd/linger/user
dpkg --root="$root" --log=/dev/null --install bin/dist/*_amd64.deb
install "$test" "$root"/usr/local/bin/vm-test
cp scripts/vm/lib.sh docs/reference/rootless.md docs/reference/firewalls.md "$root"/srv
cat >"$root"/etc/systemd/system/vm-test.service <<'END'
[Unit]
After=multi-user.target user@1000.service
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'vm-test; echo "result: $?"; sync; echo o >/proc/sysrq-trigger'
StandardOutput=tty
StandardError=tty
TTYPath=/dev/ttyS0
END
mkdir -p "$root"/etc/systemd/system/default.target.wants
ln -s ../vm-test.service "$root"/etc/systemd/system/default.target.wants/
ln -s /dev/null "$root"/etc/systemd/system/serial-getty@ttyS0.service # it would cut off the test's output
ln -s /dev/null "$root"/etc/systemd/system/e2scrub_reap.service         # it delays each start
[ -z "${LSM:-}" ] || echo 'user ALL=(ALL) NOPASSWD: ALL' >"$root"/etc/sudoers.d/user
if [ "${LSM:-}" = selinux ]; then
	rm -f "$root"/.autorelabel
	chroot "$root" setfiles -F -m /etc/selinux/default/contexts/files/file_contexts /
fi
truncate -s 3G $dir/disk
mke2fs -q -F -t ext4 -d "$root" $dir/disk

accel=tcg
[ -w /dev/kvm ] && accel=kvm
accel=${ACCEL:-$accel} cpu=max
[ "$accel" = kvm ] || cpu=max,avx2=off # checksums would use these instructions, whose emulation is slow
qemu-system-x86_64 -machine q35,accel="$accel" -cpu $cpu $size -nodefaults -display none -serial stdio -device virtio-rng-pci \
	-kernel $dir/vmlinuz -initrd $dir/initrd -append "root=/dev/vda rw console=ttyS0 $options" \
	-drive file=$dir/disk,if=virtio,format=raw,cache=unsafe </dev/null | tee $dir/log
grep -q '^result: 0' $dir/log
