#!/bin/bash
# Runs in the virtual machine of scripts/vm/run.sh with SELinux enforcing: the commands of docs/reference/rootless.md
# for Podman and for SELinux. Each is shown to be needed before it is run.
. /srv/lib.sh
exec > >(cat) 2>&1 # most programs may not write to the terminal
dmesg --console-off
login=(runcon unconfined_u:unconfined_r:unconfined_t:s0-s0:c0.c1023)
inside() { # SHELL COMMAND; Debian's policy does not let containers write to an account's pipes, so the exit code tells
	user meshswarm exec web /bin/busybox sh -c "exec >/dev/null 2>&1; $1"
}
web() { # IMAGE, FLAGS…
	user meshswarm service create --detach --name web --publish 8080:80 --network back --stop-grace-period 0s \
		--mount type=bind,source=/home/user/DIR,target=/www "${@:2}" "$1" /bin/busybox httpd -f -h /www
}
node() { # FLAGS…
	check "a node" user meshswarm up --detach --listen-addr 127.0.0.1 "$@"
	check "with patience for an emulated processor" user meshswarm swarm update --dispatcher-heartbeat 1m
	check "a network" user meshswarm network create --driver overlay back
}

cd /home/user && box
user sh -c 'mkdir DIR && echo hello >DIR/index.html'
check "SELinux is enforcing" output Enforcing getenforce

check "Podman's socket" documented podman.socket
check "an image" user podman import /tmp/box.tar box
node --docker-host unix:///run/user/1000/podman/podman.sock
check "a secret" user sh -c 'echo word | meshswarm secret create word -'
web localhost/box --secret word
check "a task cannot read a folder without the label" output 404 curl -sS -m 10 http://127.0.0.1:8080/
check "the folder is labelled" documented container_file_t
check "and then it can" output hello curl -sS -m 10 http://127.0.0.1:8080/
check "the task is confined" inside '/bin/busybox grep container_t /proc/self/attr/current'
check "it reads its secret" inside '/bin/busybox grep word /run/secrets/word'
check "and reaches its service by the name" inside '/bin/busybox wget -O - http://web/'
check "the node leaves" user meshswarm uninstall --force

node --runtime builtin --oci-runtime builtin
check "an image" user meshswarm image import /tmp/box.tar box
web box
check "the node gets no task" output 'Disconnected.*SELinux \(execmem\)' user meshswarm node ls
check "the doctor has the command" refused 'sudo setsebool -P allow_execmem on' user meshswarm doctor
check "it is run" documented allow_execmem
check "and the service answers" output hello curl -sS -m 10 http://127.0.0.1:8080/
exit $failed
