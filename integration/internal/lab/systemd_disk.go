package lab

// prepareSystemdDisk turns the result of prepareDisk into the root directory of a SystemdHost. The arguments are that
// directory, and the host's name and address.
//
// network.service takes the link down at a shutdown, as ifupdown does. The file /run/hold-network delays that.
const prepareSystemdDisk = `
cd $1
chmod 755 .
mkdir -p usr proc sys dev run root old var/log var/lib var/spool/cron etc/sysctl.d etc/systemd/system
mkdir -m 1777 tmp var/tmp
mv crontabs var/spool/cron
for name in bin sbin lib lib64; do ln -s usr/$name $name; done
ln -s /run var/run
touch etc/environment etc/machine-id
echo root:*:20000:::::: >>etc/shadow
echo ada:x:` + hostAccount + `: >etc/group
echo $2 >etc/hostname
printf '%s\n' 'Defaults secure_path=/usr/sbin:/usr/bin' 'ada ALL=NOPASSWD: ALL' >etc/sudoers
chmod 440 etc/sudoers
sed -i 's/UsePAM no/UsePAM yes/' etc/ssh/sshd_config

cd etc/systemd/system
cat >network.service <<END
[Unit]
DefaultDependencies=no
Wants=network.target
Before=network.target shutdown.target
Conflicts=shutdown.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -c 'until ip link set eth0 up; do sleep 0.1; done'
ExecStart=ip addr add $3/24 dev eth0
ExecStart=ip route add default via ` + LaptopAddr + `
ExecStop=sh -c 'while test -e /run/hold-network; do sleep 0.1; done'
ExecStop=ip link set eth0 down
END
ln -s /dev/null polkit.service
`

// borrowSettings takes the settings of a few packages from this machine, and none of its services.
const borrowSettings = `
for name in alternatives ld.so.cache login.defs os-release pam.d security; do cp -a /etc/$name etc; done
cat /etc/group >>etc/group
grep -E '^(messagebus|nobody):' /etc/passwd >>etc/passwd
cat >etc/systemd/system/default.target <<END
[Unit]
Wants=network.service dbus.service systemd-logind.service systemd-user-sessions.service cron.service ssh.service
END
`

// bootSystemdHost is the first process of a SystemdHost, whose disk is at /mnt.
const bootSystemdHost = `
mount --rbind /mnt /mnt
cd /mnt
mount -t proc proc proc
mount -t sysfs -o ro sys sys
mount -t cgroup2 cgroup sys/fs/cgroup
mount -t tmpfs -o mode=755 run run
mount -t tmpfs -o mode=755 dev dev
for name in null zero full random urandom tty; do
	touch dev/$name
	mount --bind /dev/$name dev/$name
done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666,gid=5 pts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
mount -t tmpfs -o mode=755 local usr/local
pivot_root . old
umount --lazy /old
exec /usr/lib/systemd/systemd
`
