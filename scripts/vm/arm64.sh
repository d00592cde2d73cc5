#!/bin/sh
# Tries the arm64 program of `make dist` with Debian's kernel on an emulated processor: scripts/vm/arm64-inside.sh runs
# there. As root, on Debian with qemu-system-arm, mmdebstrap and cpio. The machine's files are in bin/vm/arm64.
set -eu
cd "$(dirname "$0")/../.."
dir=$PWD/bin/vm/arm64
mkdir -p "$dir"
for command in qemu-system-aarch64 mmdebstrap cpio; do
	command -v $command >/dev/null || {
		echo "$command is missing: apt install qemu-system-arm mmdebstrap cpio" >&2
		exit 1
	}
done

if [ ! -f "$dir/packages.tar" ]; then
	mmdebstrap --quiet --variant=extract --architectures=arm64 --include=linux-image-cloud-arm64,busybox-static \
		bookworm "$dir/new.tar"
	mv "$dir/new.tar" "$dir/packages.tar"
fi

# The machine is busybox in memory. It leaves the first file system, on which the kernel allows no pivot_root.
root=$(mktemp -d "$dir/root.XXXXXX")
trap 'rm -rf "$root" "$dir/initrd"' EXIT
tar -xf "$dir/packages.tar" -C "$root" --wildcards ./bin/busybox './boot/vmlinuz-*' '*/veth.ko' '*/overlay.ko'
mv "$root"/boot/vmlinuz-* "$dir/vmlinuz"
mkdir "$root/srv" "$root/new"
cp bin/dist/install.sh bin/dist/SHA256SUMS bin/dist/meshswarm-linux-arm64 "$root/srv"
install "${1:-scripts/vm/arm64-inside.sh}" "$root/srv/test"
cat >"$root/init" <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
find /lib -name '*.ko' -exec insmod {} \;
mount -t tmpfs -o mode=755 root /new && mv /srv /new && cp -a /bin /new && cd /new
mkdir dev etc home proc run sys tmp
mount -t devtmpfs dev dev && mount -t proc proc proc && mount -t sysfs sys sys && chmod 1777 tmp
exec switch_root /new /bin/sh -c '/srv/test; echo "result: $?"; poweroff -f'
END
chmod -R 755 "$root"
(cd "$root" && find . | cpio --quiet -o -H newc) >"$dir/initrd"

timeout 40m qemu-system-aarch64 -machine virt -cpu neoverse-n1 -smp 2 -m 3072 -nodefaults -display none -serial stdio \
	-no-reboot -kernel "$dir/vmlinuz" -initrd "$dir/initrd" -append 'console=ttyAMA0 quiet panic=-1' </dev/null |
	tee "$dir/log"
grep -q '^result: 0' "$dir/log"
