#!/bin/bash
# Runs in the virtual machine of scripts/vm/run.sh, as root, once after each of four starts: nodes of root and of an
# ordinary account under systemd, with limits by control groups, through a loss of power and two reboots.
. /srv/lib.sh
api() { user curl -sS --unix-socket /run/user/1000/meshswarm/meshswarm.sock "http://node/$1"; }
container() { api containers/json | grep -o '"/busy\.1\.[a-z0-9]*' | cut -c3-; }
field() { api "containers/$(container)/json" | grep -o "\"$1\":[^,]*"; }
stats() { api "containers/$(container)/stats?stream=false"; }
service() { # NAME, SHELL COMMAND, FLAGS…
	local name=$1 script=$2
	shift 2
	user meshswarm service create --detach --name "$name" --restart-condition none "$@" box /bin/busybox sh -c "$script"
}
group() { echo /sys/fs/cgroup/user.slice/user-1000.slice/user@1000.service/*/meshswarm-*.scope/container; }
limited() { grep 50000 "$(group)/cpu.max"; }
half_processor() { # the container uses no more processor time than its limit
	local before after
	before=$(awk '/^usage_usec/ {print $2}' "$(group)/cpu.stat") && sleep 10
	after=$(awk '/^usage_usec/ {print $2}' "$(group)/cpu.stat")
	echo "$(((after - before) / 100000)) % of a processor"
	[ $((after - before)) -gt 2000000 ] && [ $((after - before)) -lt 6500000 ]
}
# Each of these tasks writes to a file of its own which signal it gets, and that it had the time to end.
careful() { # NAME, FLAGS…; as the account, unless $as is set
	local name=$1 log=/out/$1
	shift
	${as:-user} meshswarm service create --detach --name "$name" --mount type=bind,src=/var/out,dst=/out \
		--stop-signal SIGUSR1 --stop-grace-period 1m "$@" box /bin/busybox sh -c "trap 'echo TERM >>$log' TERM
		trap 'echo signal >>$log; sleep 5; echo clean >>$log; exit' USR1; echo runs >>$log; while :; do sleep 1; done"
}
all_careful="plain limited gvisor root-plain root-limited"
wrote() { # NAME, WORDS
	output "^$2\$" xargs -a "/var/out/$1"
}
reboot_to() { # STAGE
	echo "$1" >/var/stage
	sync
	[ $failed = 0 ] && systemctl reboot && sleep infinity
	exit $failed
}

stage=$(cat /var/stage 2>/dev/null || echo first)
grep -s 'shuts down' /var/lib/meshswarm/log /home/user/.local/share/meshswarm/log
if [ "$stage" = first ]; then
	box
	check "the package's unit starts" user systemctl --user start meshswarm
	check "a swarm" user meshswarm swarm init --advertise-addr 127.0.0.1
	check "with patience for an emulated processor" user meshswarm swarm update --dispatcher-heartbeat 1m
	check "boot on" output 'at boot, by systemd' user meshswarm boot on
	check "the package's unit starts for root" systemctl start meshswarm
	check "with a log" output 'serving' meshswarm node logs self
	check "boot on for root" output 'at boot, by systemd' meshswarm boot on
	new_package # before the busy task, which leaves an emulated processor little time
	check "root's unit reloads" systemctl reload meshswarm
	check "and its node has the new program" grep 'upgrade is complete' /var/lib/meshswarm/log
	user meshswarm doctor
	check "the native runtime is the default" output 'native \(the default' user meshswarm node inspect --pretty self
	check "an image" user meshswarm image import /tmp/box.tar box
	service seeing 'cat /sys/fs/cgroup/memory.max' --limit-memory 64M
	check "a task sees its memory limit" output 67108864 user meshswarm logs seeing
	service entered 'sleep 1000' --limit-memory 64M
	check "a command in a task with limits" output '^0::/$' user meshswarm exec entered /bin/busybox cat /proc/self/cgroup
	user meshswarm service rm entered
	service boxed '/bin/busybox dmesg; tail /dev/zero' --limit-memory 64M --label meshswarm.runtime=gvisor
	check "a task in gVisor" output gVisor user meshswarm logs boxed
	check "above its memory limit" output 'out of memory' user meshswarm ps --no-trunc boxed
	service greedy 'tail /dev/zero' --limit-memory 64M
	check "a task above its memory limit" output 'out of memory' user meshswarm ps --no-trunc greedy
	service crowd 'for i in $(seq 100); do sleep 100 & done; wait' --limit-pids 20
	check "a task above its limit of processes" output 'fork' user meshswarm logs crowd
	# From here on, an emulated processor is too busy to start another container in time.
	service busy 'while :; do :; done' --restart-condition any --limit-memory 64M --limit-cpu 0.5
	check "a task with limits" output ^Running user meshswarm ps --format '{{.CurrentState}}' busy
	check "half a processor" half_processor
	check "statistics" output '"limit":67108864' stats
	grep -o '"total_usage":[0-9]*\|"usage":[0-9]*' /tmp/output | head -4
	started=$(field StartedAt)
	check "the node restarts" user systemctl --user restart meshswarm
	check "and the container runs on" output "${started:?}" field StartedAt
	check "with its limits" limited
	main=$(user systemctl --user show --property MainPID meshswarm)
	new_package
	check "an upgrade" output 'is healthy|runs the installed' user meshswarm upgrade --timeout 4m
	check "in the same process" output "^${main:?}\$" user systemctl --user show --property MainPID meshswarm
	check "which has the new program" cmp /usr/bin/meshswarm "/proc/${main#*=}/exe"
	check "and the container runs on" output "$started" field StartedAt
	user systemctl --user status meshswarm --no-pager --lines 20 | cut -c1-150
	echo power >/var/stage
	sync
	[ $failed = 0 ] && echo b >/proc/sysrq-trigger # like a loss of power
	exit $failed
fi
if [ "$stage" = power ]; then
	check "the task runs again after the machine's restart" output '"Running":true' field Running
	check "with its limits" limited
	user meshswarm ps busy greedy crowd
	user meshswarm service rm busy
	check "a swarm of root" meshswarm swarm init --advertise-addr 127.0.0.2 --listen-addr 127.0.0.2:2378 \
		--data-path-port 4790
	check "with patience" meshswarm swarm update --dispatcher-heartbeat 1m
	for runtime in gvisor native; do
		check "root's node changes to $runtime" output 'systemd has started' meshswarm up --detach --oci-runtime $runtime
		check "and says so" output "$runtime \(chosen" meshswarm node inspect --pretty self
		check "in its unit" systemctl is-active meshswarm
	done
	box
	check "an image for root" meshswarm image import /tmp/box.tar box
	install -d -m 777 /var/out
	careful plain
	careful limited --limit-memory 64M
	careful gvisor --limit-memory 64M --label meshswarm.runtime=gvisor
	as=env careful root-plain
	as=env careful root-limited --limit-memory 64M
	for name in $all_careful; do check "$name runs" wrote "$name" runs; done
	check "both nodes restart" user systemctl --user restart meshswarm
	check "root's too" systemctl restart meshswarm
	check "and serve" user meshswarm service ls
	check "root's too" meshswarm service ls
	for name in $all_careful; do check "$name has had no signal" wrote "$name" runs; done
	reboot_to written
fi
if [ "$stage" = written ]; then
	for name in $all_careful; do
		check "$name has stopped cleanly in the unit of boot on" wrote "$name" 'runs signal clean runs'
	done
	check "the package's unit" user sh -ec 'meshswarm boot off; systemctl --user daemon-reload
		systemctl --user enable meshswarm; systemctl --user restart meshswarm'
	check "for root, too" sh -ec 'meshswarm boot off; systemctl daemon-reload
		systemctl enable meshswarm; systemctl restart meshswarm'
	check "both serve" user meshswarm service ls
	check "root's too" meshswarm service ls
	reboot_to packaged
fi
for name in $all_careful; do
	check "$name has stopped cleanly in the package's unit" wrote "$name" 'runs signal clean runs signal clean runs'
done
check "the node leaves" user meshswarm leave --force
check "no container is left" test -z "$(ls /home/user/.local/share/meshswarm/engine/c)"
check "no control group is left" test -z "$(find /sys/fs/cgroup/user.slice -name 'meshswarm-*.scope')"
check "root's node runs again" output '^node ' meshswarm version
check "uninstall" user meshswarm uninstall --force
check "uninstall for root" meshswarm uninstall --force
check "no trace" output '^$' echo "$(find /etc /home /var/lib/meshswarm /run/meshswarm -name '*meshswarm*' 2>/dev/null)"
exit $failed
