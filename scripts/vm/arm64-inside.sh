#!/bin/sh
# Runs in the machine of scripts/vm/arm64.sh, as root. An ordinary account installs the program and starts two nodes
# with the built-in engine. A service answers at the published ports of both, and to a task on the other node.
user() { su user -c 'PATH=/home/user/.local/bin:/bin exec "$@"' -- sh "$@"; }
says() { # PATTERN COMMAND…: the command prints it within five minutes
	pattern=$1 end=$(($(date +%s) + 300))
	shift
	until "$@" >/tmp/out 2>&1 && grep -Eq -- "$pattern" /tmp/out; do
		[ "$(date +%s)" -lt $end ] && sleep 5 && continue
		echo "FAIL  $*: want /$pattern/, got: $(cat /tmp/out)"
		user meshswarm ps --no-trunc
		tail -n 30 /home/user/*/log
		exit 1
	done
	echo "ok    $pattern"
}
up() { # NUMBER FLAGS…
	n=$1
	shift
	user meshswarm up --detach --hostname "node$n" --listen-addr "127.0.0.$n" --publish-addr "127.0.0.$n" \
		--data-dir "/home/user/node$n" "$@"
}
service() { # NAME NODE SHELL-COMMAND FLAGS…
	name=$1 node=$2 script=$3
	shift 3
	user meshswarm service create --detach --name "$name" --network app --constraint "node.hostname==$node" "$@" \
		box /bin/busybox sh -c "$script"
}

ip link set lo up
printf 'root:x:0:0::/:/bin/sh\nuser:x:1000:1000::/home/user:/bin/sh\n' >/etc/passwd
mkdir /home/user && chown 1000:1000 /home/user
tar -cf /srv/box.tar -C / bin/busybox

says '/home/user/.local/bin/meshswarm' user sh /srv/install.sh
says created up 1
says . user meshswarm swarm update --dispatcher-heartbeat 1m # an emulated processor is slow
says joined up 2 --socket /home/user/node2/socket --join 127.0.0.1 --token "$(user meshswarm join-token -q worker)"
says sha256 user meshswarm image import /srv/box.tar box
says . user meshswarm network create app
says . service web node1 'cd /dev/shm; /bin/busybox uname -m >index.html; exec /bin/busybox httpd -f' --publish 8080:80
says aarch64 timeout 30 wget -qO- http://127.0.0.1:8080/
says aarch64 timeout 30 wget -qO- http://127.0.0.2:8080/
says . service client node2 'while :; do /bin/busybox wget -qO- http://web/; /bin/busybox sleep 5; done'
says aarch64 user meshswarm logs client
says 'runs the installed' user meshswarm upgrade
