#!/bin/bash
# Runs in the virtual machine of scripts/vm/run.sh with AppArmor: the commands of docs/reference/rootless.md for Ubuntu,
# and of docs/reference/firewalls.md for firewalld. A node serves under Ubuntu's restriction, and switches to the native
# runtime with the profile. The machine's profiles stay away from the programs in an image, under root and under an
# account.
. /srv/lib.sh
other() { nsenter --net=/run/netns/other "$@"; }
first() { user meshswarm up -d --runtime builtin --hostname first --advertise-addr 10.99.0.1 >/tmp/greeting; }
second() { # the account's second node, beyond the firewall
	local login=(nsenter --net=/run/netns/other "${login[@]}")
	user meshswarm up --detach --runtime builtin --data-dir /home/user/second --socket /home/user/second/socket \
		--hostname second --advertise-addr 10.99.0.2 --join 10.99.0.1 --token "$token"
}
profiles() { # PATTERN: of the processes whose name or file matches. The file of a task's shim is called "/".
	local process
	for process in /proc/[0-9]*; do
		[[ "$(<"$process/comm") $(readlink "$process/exe")" != *$1* ]] || cat "$process/attr/current"
	done 2>/dev/null | sort -u | tr '\n' ,
}

# The machine has a profile for a path at which the image has a program, as AppArmor 5 has for /usr/sbin/mosquitto.
mkdir -p /tmp/box/{bin,usr/sbin} && echo setting >/tmp/box/conf
cp /bin/busybox /tmp/box/usr/sbin/cat && ln -s busybox /tmp/box/bin/sh
apparmor_parser -r <<<'profile picky /usr/sbin/cat flags=(attach_disconnected) { /usr/sbin/cat mr, /dev/null rw, }'
try='{ /usr/sbin/cat /conf >/dev/null 2>&1 && echo read || echo denied; }'
probe() { # NAME, COMMAND…: a service whose task and health check run that program
	"${@:2}" service create --detach --name "$1" --constraint node.hostname==first --stop-grace-period 0s \
		--health-cmd "$try >/new && /bin/busybox mv /new /check" --health-interval 10s --health-timeout 1m \
		box /bin/sh -c "$try >/task; exec /bin/busybox sleep 1d"
}
results() { # NAME, COMMAND…: what the program could do in the task, in its health check, and with exec
	"${@:2}" exec "$1" /bin/sh -c "echo \$(/bin/busybox cat /task /check; $try)"
}
no_shims() { [ -z "$(profiles meshswarm-shim)" ]; }
no_denials() { ! dmesg | grep 'DENIED.*"meshswarm-task"'; }
root() { meshswarm -H unix:///root/node/socket "$@"; }
root_up() { # [COMMAND…] that starts it
	"$@" meshswarm up --detach --runtime builtin --hostname first --listen-addr 127.0.0.1 \
		--data-dir /root/node --socket /root/node/socket
}
unconfined() { setpriv --reuid 1000 --regid 1000 --init-groups env -i PATH="$PATH" HOME=/home/user "$@"; }

cd /home/user && box
check "an account without any profile is told" output '^limited +AppArmor .*not loaded' unconfined meshswarm doctor
check "a node of root that may not load profiles" root_up setpriv --bounding-set -mac_admin
check "is reported by the doctor" output '^limited +AppArmor .*its log says why' meshswarm doctor --data-dir /root/node
check "and in its log" output 'load the AppArmor profile' cat /root/node/log
check "it stops" root down
check "a node of root" root_up
check "loads the profile for tasks" output '^ok +AppArmor +new tasks' meshswarm doctor --data-dir /root/node
check "with patience for an emulated processor" root swarm update --dispatcher-heartbeat 1m
check "an image" root image import /tmp/box.tar box
probe own root
check "is not confined by the machine's profile" output '^read read read$' results own root
check "because its shims have the one for tasks" output '^meshswarm-task \(enforce\),$' profiles meshswarm-shim
check "the account can use it, too" output '^ok +AppArmor' unconfined meshswarm doctor
echo 1 >/proc/sys/kernel/apparmor_restrict_unprivileged_unconfined # as on newer versions of Ubuntu
check "unless it may not enter that profile" output '^limited +AppArmor .*restrict' unconfined meshswarm doctor
check "the node stops" root down
check "no shim is left" no_shims
echo -n meshswarm-task >/sys/kernel/security/apparmor/.remove

ip netns add other
ip link add here type veth peer name there netns other
ip address add 10.99.0.1/24 dev here && ip link set here up
other sh -c 'ip address add 10.99.0.2/24 dev there && ip link set there up && ip link set lo up'

# Ubuntu's kernel puts a process without a profile into one without capabilities when it makes a user namespace. Others
# cannot, so here the account's commands begin in such a profile, with only the capability to make the namespaces. sudo
# and what has a profile of its own leave it.
apparmor_parser -r <<'END'
abi <abi/4.0>,
profile account flags=(attach_disconnected) {
	network, signal, ptrace, unix, dbus, mount, umount, pivot_root, mqueue, io_uring, userns,
	capability sys_admin,
	/{,**} rwlkm,
	/** pix,
	/usr/bin/sudo ux,
}
END
user() { # setpriv needs capabilities, so the profile comes after it
	"${login[@]}" setpriv --reuid 1000 --regid 1000 --init-groups \
		env -i PATH="$PATH" HOME=/home/user XDG_RUNTIME_DIR=/run/user/1000 aa-exec -p account -- env "$@"
}

web() { # NAME, PORT: serves the file in its volume, which only its first task writes
	# shellcheck disable=SC2016 # the task's shell expands it
	user meshswarm service create --detach --name "$1" --publish "$2:80" --constraint node.hostname==first \
		--mount "source=$1,target=/www" box /bin/busybox sh -c \
		'cd /www; [ -e index.html ] || { echo "hello from $(/bin/busybox hostname)" >index.html &&
			/bin/busybox chown 7:8 index.html; }
		/bin/busybox stat -c %u:%g index.html >owner; /bin/busybox hostname >task; exec /bin/busybox httpd -f'
}
page() { curl -fsS -m 10 "http://127.0.0.1:8080/$1"; }
replaced() { local task && task=$(page task) && [[ $written != *"$task" ]]; }

check "without its profile the program has no user namespaces" output '^limited +user namespaces' user meshswarm doctor
check "a node starts without them" first
check "with the runtime for that" output 'with gvisor-landlock' cat /tmp/greeting
check "and prints the command for native speed" output 'sudo apparmor_parser' cat /tmp/greeting
check "with patience for an emulated processor" user meshswarm swarm update --dispatcher-heartbeat 1m
check "the doctor finds nothing broken" user meshswarm doctor
check "an image" user meshswarm image import /tmp/box.tar box
web web 8080
check "a service answers under the restriction" output hello page index.html
check "and its file has an owner" output '^7:8$' page owner
written=$(page index.html)

check "the profile is loaded" documented 'profile meshswarm "'
check "and then the program has user namespaces" output '^ok +user namespaces' user meshswarm doctor
check "the doctor suggests the switch" output 'up --detach --oci-runtime native' user meshswarm doctor
check "the node switches" output 'with the native runtime' user meshswarm up --detach --oci-runtime native
check "another task answers" replaced
check "with the same volume" output "^$written\$" page index.html
check "and the same owner" output '^7:8$' page owner

probe earlier user meshswarm
check "with only that profile, the machine's confines an image" output '^denied denied denied$' \
	results earlier user meshswarm
check "and the shims have the program's" output '^meshswarm \(unconfined\),$' profiles meshswarm-shim
check "the doctor notices" output '^limited +AppArmor .*0\.5 or earlier' user meshswarm doctor
check "the profile for tasks is loaded" documented 'profile meshswarm-task'
check "the doctor is content" output '^ok +AppArmor' user meshswarm doctor
probe later user meshswarm
check "and a new task is not confined" output '^read read read$' results later user meshswarm
check "the probes end" user meshswarm service rm earlier later
check "a service that asks for gVisor" user meshswarm service create --detach --name boxed --publish 8082:80 \
	--label meshswarm.runtime=gvisor --constraint node.hostname==first box \
	/bin/busybox sh -c 'echo hello >/index.html; exec /bin/busybox httpd -f'
check "answers, too" output hello curl -sS -m 10 http://127.0.0.1:8082/

token=$(user meshswarm join-token -q worker)
check "firewalld runs" firewall-cmd --state
check "and closes the published port" refused connect other curl -sS -m 10 http://10.99.0.1:8080/
check "and the manager's" refused 2377 second
check "the ports are opened" documented firewall-cmd
check "the service answers from outside" output hello other curl -sS -m 10 http://10.99.0.1:8080/
check "a node joins" second
check "and the service answers there" output hello other curl -sS -m 10 http://10.99.0.2:8080/
check "over a direct way" output '^second +[^ ]+ +direct' user meshswarm doctor network

new_package
check "an upgrade" output 'is healthy|runs the installed' user meshswarm upgrade --timeout 4m first
web after 8081
check "a task starts after it" output hello curl -sS -m 10 http://127.0.0.1:8081/
check "all processes have a profile" output '^meshswarm \(unconfined\),meshswarm-task \(enforce\),$' profiles meshswarm
check "and no denial names the one for tasks" no_denials
exit $failed
