#!/bin/bash
# Runs in the virtual machine of scripts/vm.sh with AppArmor: the commands of docs/rootless.md for Ubuntu's restriction
# and for firewalld. Each is shown to be needed before it is run.
. /srv/vm-lib.sh
other() { nsenter --net=/run/netns/other "$@"; }
second() { # the account's second node, beyond the firewall
	local login=(nsenter --net=/run/netns/other "${login[@]}")
	user meshswarm up --detach --runtime builtin --data-dir /home/user/second --socket /home/user/second/socket \
		--hostname second --advertise-addr 10.99.0.2 --join 10.99.0.1 --token "$token"
}
profiles() { # of the program's processes, gVisor's among them
	local process
	for process in /proc/[0-9]*; do
		[[ $(readlink "$process/exe") != *meshswarm* ]] || cat "$process/attr/current"
	done | sort -u | tr '\n' ,
}

cd /home/user && box
ip netns add other
ip link add here type veth peer name there netns other
ip address add 10.99.0.1/24 dev here && ip link set here up
other sh -c 'ip address add 10.99.0.2/24 dev there && ip link set there up && ip link set lo up'

# Ubuntu's kernel puts a process without a profile into one without capabilities when it makes a user namespace. Others
# cannot, so here the account's commands begin in such a profile. sudo and what has a profile of its own leave it.
apparmor_parser -r <<'END'
abi <abi/4.0>,
profile account flags=(attach_disconnected) {
	network, signal, ptrace, unix, dbus, mount, umount, pivot_root, mqueue, io_uring, userns,
	/{,**} rwlkm,
	/** pix,
	/usr/bin/sudo ux,
}
END
user() { # setpriv needs capabilities, so the profile comes after it
	"${login[@]}" setpriv --reuid 1000 --regid 1000 --init-groups \
		env -i PATH="$PATH" HOME=/home/user XDG_RUNTIME_DIR=/run/user/1000 aa-exec -p account -- env "$@"
}

check "without its profile the program has no user namespaces" output '^limited +user namespaces' user meshswarm doctor
check "a node says so" output 'no container can' user meshswarm up -d --runtime builtin --listen-addr 127.0.0.1
check "and its swarm, too" output 'Disconnected.*user namespaces' user meshswarm node ls
check "the doctor finds that engine broken" refused '^broken +engine' user meshswarm doctor
check "the node goes" user meshswarm uninstall --force
check "the profile is loaded" documented apparmor_parser
check "and then it has them" output '^ok +user namespaces' user meshswarm doctor
check "a node" user meshswarm up --detach --runtime builtin --oci-runtime builtin --hostname first \
	--advertise-addr 10.99.0.1
check "with patience for an emulated processor" user meshswarm swarm update --dispatcher-heartbeat 1m
check "an image" user meshswarm image import /tmp/box.tar box
web() {
	user meshswarm service create --detach --name "$1" --publish "$2:80" --constraint node.hostname==first box \
		/bin/busybox sh -c 'echo hello >/index.html; exec /bin/busybox httpd -f'
}
web web 8080
check "a service answers" output hello curl -sS -m 10 http://127.0.0.1:8080/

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
check "all processes have the profile" output '^meshswarm \(unconfined\),$' profiles
exit $failed
