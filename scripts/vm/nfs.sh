#!/bin/bash
# Runs in the virtual machine of scripts/vm/run.sh, as root, before and after a loss of power. The machine serves /home
# by NFS 4 to itself, node1, and to node2: a set of namespaces with its own NFS client and the same machine ID.
# shellcheck disable=SC2317 # check calls functions by their names
# shellcheck source=scripts/vm/lib.sh
. /srv/lib.sh
PATH=/home/user/.local/bin:$PATH
share=/home/user/.local/share
units=/home/user/.config/systemd/user
two() { # COMMAND…: the account runs it on node2, without a runtime directory
	nsenter --target "$(cat /run/node2)" --mount --uts --net --pid setpriv --reuid 1000 --regid 1000 --init-groups \
		env -i PATH="$PATH" HOME=/home/user "$@"
}
nodes() { user meshswarm node ls --format '{{.Hostname}} {{.Status}}' | sort | xargs; }
boot() { # NAME of the first machine
	hostname "$1"
	systemctl stop user@1000
	ip netns add two
	ip link add one address 02:00:00:00:00:01 type veth peer name two address 02:00:00:00:00:02 netns two
	ip addr add 192.0.2.1/24 dev one
	ip link set one up
	ip -n two addr add 192.0.2.2/24 dev two
	ip -n two link set two up
	ip -n two link set lo up
	check "node1 mounts the home" mount -t nfs4 192.0.2.1:/srv/home /home
	nsenter --net=/run/netns/two unshare --mount --uts --pid --fork --mount-proc sh -ec 'hostname node2
		umount -l /home; mount -t nfs4 192.0.2.1:/srv/home /home; mount -t tmpfs run /run
		exec env --ignore-signal=CHLD sleep infinity' &
	check "node2 mounts the home" second_machine $!
	loginctl enable-linger user # logind has forgotten the account since its systemd stopped
	check "the account's systemd" systemctl start user@1000
}
second_machine() { # PID of unshare
	local init
	read -r init <"/proc/$1/task/$1/children"
	grep -q sleep "/proc/$init/comm" && echo "$init" >/run/node2
}
project() { # has a task on each machine, which writes outside of any volume
	user mkdir /home/user/site
	printf '%s\n' 'FROM box' 'RUN ["/bin/busybox", "sh", "-c", "echo built >/page"]' |
		user tee /home/user/site/Dockerfile >/dev/null
	user tee /home/user/site/compose.yaml >/dev/null <<-'END'
		services:
		  web:
		    build: .
		    command: [/bin/busybox, sh, -c, /bin/busybox mv /page /index.html && exec /bin/busybox httpd -f]
		    ports: [{published: 8080, target: 80, mode: host}]
		    stop_grace_period: 1s
		    deploy: {mode: global}
	END
}
finish() {
	[ "$failed" = 0 ] || tail -n 20 /srv/home/user/.local/share/meshswarm*/log
	exit "$failed"
}

if [ ! -e /var/stage ]; then
	cp -a /home /srv/home
	install -D -t /srv/home/user/.local/bin /usr/bin/meshswarm
	install -D /dev/stdin /srv/home/user/.local/share/meshswarm.files <<<bin/meshswarm
	chown -R user: /srv/home/user
	echo '/srv/home 192.0.2.0/24(rw,no_subtree_check,fsid=1)' >/etc/exports
	printf '[nfsd]\ngrace-time=15\n' >>/etc/nfs.conf # for the next start
	check "the file server" sh -c 'systemctl start nfs-server && exportfs -ra'
	boot node1
	check "a manager on node1" user meshswarm up --detach --advertise-addr 192.0.2.1
	check "with patience for an emulated processor" user meshswarm swarm update --dispatcher-heartbeat 1m
	token=$(user meshswarm join-token --quiet worker)
	check "a worker on node2" two meshswarm up --detach --advertise-addr 192.0.2.2 --join 192.0.2.1 --token "$token"
	check "two nodes" output '^node1 Ready node2 Ready$' nodes
	check "each in its own directory" user ls $share/meshswarm@node1/node.json $share/meshswarm@node2/node.json
	check "node2 cannot use node1's" refused 'on node1' two meshswarm up --detach --data-dir $share/meshswarm@node1
	check "boot on" output meshswarm-node1.service user meshswarm boot on
	check "doctor names the file server" output 'is on the network' two meshswarm doctor
	box
	check "an image" user meshswarm image import /tmp/box.tar box
	user meshswarm service create --detach --name counter --constraint node.role==manager \
		--mount src=data,dst=/data box /bin/busybox sh -c 'echo start >>/data/starts; sync; wc -l /data/starts; sleep 9999'
	check "a task with a volume" output '1 /data/starts' user meshswarm logs counter
	project
	check "a deploy that builds" user meshswarm deploy --build --compose-file /home/user/site/compose.yaml site
	check "answers on node1" output built curl -sS -m 10 http://192.0.2.1:8080/
	check "and on node2" output built curl -sS -m 10 http://192.0.2.2:8080/

	{ cat /usr/bin/meshswarm && echo new; } >/tmp/new
	chmod 755 /tmp/new
	check "node1 replaces the shared binary" user meshswarm upgrade --to /tmp/new --timeout 4m node1
	check "node2 can still read the old one" two sh -c \
		"cmp /usr/bin/meshswarm /proc/\$(grep -o '[0-9]*' $share/meshswarm@node2/lock | head -n 1)/exe"
	check "and is upgraded, too" user meshswarm upgrade --timeout 4m node2
	user meshswarm node inspect --format '{{.ID}}' self >/var/stage
	sync
	[ "$failed" = 0 ] && echo b >/proc/sysrq-trigger # like a loss of power
	finish
fi

boot renamed
check "the renamed machine has its node" output "^$(cat /var/stage)\$" user meshswarm node inspect --format '{{.ID}}' self
check "in its unit" user systemctl --user is-active meshswarm-node1
check "node2 resumes its own node" two meshswarm up --detach
check "both are back" output '^node2 Ready renamed Ready$' nodes
check "the task has its data" output '[2-9] /data/starts' user meshswarm logs counter
check "and the one on node2 answers" output built curl -sS -m 10 http://192.0.2.2:8080/
user sed 's/@node1/@node2/' $units/meshswarm-node1.service | user tee $units/meshswarm-node2.service >/dev/null
check "the unit of a clone passes its conditions" user systemctl --user start meshswarm-node2
check "and starts no node" output 'for the node of another machine' journalctl _UID=1000
user rm $units/meshswarm-node2.service
user meshswarm service rm counter
check "node2 uninstalls" output 'binary stays for .*\(renamed\)' two meshswarm uninstall --force --volumes
check "node1 keeps its unit" output 'at boot, by systemd' user meshswarm boot status
check "node1 leaves" user meshswarm leave --force
check "and uninstalls" output 'meshswarm is removed' user meshswarm uninstall --force --volumes
check "no trace" output '^$' echo "$(find /srv/home -name '*meshswarm*')"

truncate -s 200M /var/quota.img
mkfs.ext4 -q -O quota /var/quota.img
check "a disk with quotas" mount -o loop,usrquota /var/quota.img /mnt
chown user /mnt
setquota user 0 51200 0 0 /mnt
check "doctor sees the quota" output '(49\.[0-9]*|50)MiB free' user /usr/bin/meshswarm doctor --data-dir /mnt/node
finish
