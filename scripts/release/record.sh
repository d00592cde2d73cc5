#!/usr/bin/env bash
# Records the last release in integration/testdata/released/VERSION: data directories as that version leaves them, with
# what it reads from them itself. The tests of internal/testing/releaseddatatest open them. The nodes run on 127.0.0.60
# to 127.0.0.70 for at least five minutes, because the first snapshot takes that long. Run no tests in the same network
# namespace meanwhile: they start the recorded nodes of earlier releases, which would write to this run's bucket.
#
#     scripts/release/record.sh
#
# The data of a release is recorded once. For the next one, rename integration/released/testdata/VERSION, and make it
# compile.
set -euo pipefail
cd "$(dirname "$0")/../.."

die() { echo "record: $*" >&2; exit 1; }
say() { echo "record: $*"; }

read -r commit version _ < <(tail -n 1 internal/testing/releasedtest/releases.txt)
version=${version%.0}
out=integration/testdata/released/$version
postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)

[ -d "integration/released/testdata/$version" ] ||
  die "rename the version in integration/released/testdata to $version"
hash curl docker gcc git openssl rclone || die "install the missing programs"
[ "$(uname -m)" = x86_64 ] || die "the images' program needs x86-64"
[ -x "$postgres/initdb" ] || die "the WAL is written by Debian's PostgreSQL"

dir=$(mktemp -d) # a short path: sockets live in it
nodes=$dir/nodes released=$dir/released servers=()
mkdir "$nodes" "$dir"/{source,storage,docker,out}
volumes=(released-store released-files) container=released-attached
probe=meshswarm-example/probe:1 tools=meshswarm-example/tools:1

clean_up() {
  local names entry node
  # Only its node can end the containers of a built-in engine.
  for entry in absent:63 builtin:64 holder:65 keeper:66 deployer:67 crashed:68 archiver:69 heir:70; do
    node=${entry%:*}
    [ -d "$nodes/$node" ] || continue
    process "$node" >/dev/null || up "$node" "127.0.0.${entry#*:}" || true
    on "$node" down >/dev/null || true
    (wait_for 60 ended "$node") || true # it stops the containers that are no tasks last
    rm -rf "${nodes:?}/$node"
  done
  mapfile -t names < <(ls "$nodes")
  (stop "${names[@]}") || true
  [ ${#names[@]} = 0 ] || "$released" purge "${names[@]/#/$nodes/}" || true
  docker rm --force "$container" >/dev/null 2>&1 || true
  docker volume rm "${volumes[@]}" >/dev/null 2>&1 || true
  [ ${#servers[@]} = 0 ] || kill "${servers[@]}" 2>/dev/null || true
  rm -rf "$dir"
}
trap clean_up EXIT

# wait_for SECONDS COMMAND… waits until the command succeeds.
wait_for() {
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || die "gave up waiting for: $*"
    sleep 0.2
  done
}

# up NODE ADDRESS FLAG… starts a node.
up() {
  "$meshswarm" up --detach --data-dir "$nodes/$1" --socket "$dir/$1.sock" --hostname "$1" \
    --listen-addr "$2:12377" --data-path-port 14789 --publish-addr "$2" "${@:3}" >/dev/null
}
# on NODE COMMAND… runs a command against a node; m is for the manager.
on() { "$meshswarm" --host "unix://$dir/$1.sock" "${@:2}"; }
m() { on manager "$@"; }
# init NODE FLAG… creates a swarm. Its certificates are valid as long as its CA, 20 years.
init() { on "$1" swarm init --cert-expiry 175200h "${@:2}" >/dev/null; }
# join NODE ADDRESS MANAGER MANAGER-ADDRESS FLAG… starts a worker.
join() { on "$3" join-token --quiet worker | up "$1" "$2" --join "$4:12377" --token-file - "${@:5}"; }
# process NODE prints the PID of a running node. The lock file of a node that has ended still has a PID, which another
# process may have by now.
process() {
  local pid
  pid=$(sed -n 's/.*"PID":\([0-9]*\).*/\1/p' "$nodes/$1/lock" 2>/dev/null) && [ -r "/proc/$pid/cmdline" ] &&
    tr '\0' ' ' <"/proc/$pid/cmdline" | grep -qF -- "--data-dir $nodes/$1 " && echo "$pid"
}
ended() { ! process "$1"; }
# stop NODE… stops nodes at the same moment, and leaves their tasks running.
stop() {
  local node pids
  mapfile -t pids < <(for node; do process "$node" || true; done)
  [ ${#pids[@]} = 0 ] || kill "${pids[@]}"
  for node; do wait_for 60 ended "$node"; done
}
service() { m service create --quiet --no-resolve-image --restart-delay 1s "$@"; }
# archive DIR prints a compressed archive.
archive() { tar -C "$1" --sort name --numeric-owner -c . | gzip -9n; }

git archive "$commit" 2>/dev/null | tar -x -C "$dir/source" 2>/dev/null ||
  die "this checkout has no commit $commit: fetch the history (git fetch --unshallow)"
meshswarm=$(scripts/release/build-last.sh "$commit")
scripts/setup.sh
go run ./integration/internal/images/load $probe $tools
cp -r integration/released/testdata/{released,shop.yaml,"$version"/*} "$dir/source"
(cd "$dir/source" && CGO_ENABLED=0 go build -o "$released" ./released)

say "starting a manager and a worker"
up manager 127.0.0.60 --no-swarm --label disk=ssd
init manager --snapshot-interval 50 --task-history-limit 2
join worker 127.0.0.61 manager 127.0.0.60 --generic-resource GPU=one --generic-resource GPU=two
join gone 127.0.0.63 manager 127.0.0.60
on gone leave >/dev/null
wait_for 30 m node rm gone
mkdir -p "$nodes"/{manager,worker}/csi
"$released" plugin "$dir/storage" "$nodes"/{manager,worker}/csi/disk.sock &
servers+=($!)

say "creating one object of each kind"
{
  "$released" shorten "$dir/manager.sock"
  m swarm update --dispatcher-heartbeat 1s --max-snapshots 1 --log-driver json-file --log-opt max-size=64k
  m node update --label-add zone=north --label-add rack= manager
  m node update --label-add zone=south worker

  m network create --attachable --label team=web front
  m network create --internal --opt com.docker.network.driver.mtu=1300 back
  m network create --ipv6 --subnet 10.60.0.0/24 --gateway 10.60.0.254 --ip-range 10.60.0.128/25 --subnet fd60::/64 six
  m network create --subnet 10.61.0.0/24 --aux-address router=10.61.0.9 --aux-address printer=10.61.0.10 aux

  echo first | m secret create --label kept=yes password -
  echo key | m secret create disk-key -
  m secret create --driver vault elsewhere
  echo 'color = blue' | m config create settings -
  echo 'I am {{.Service.Name}}' | m config create --template-driver golang greeting -

  m volume create --driver disk --type mount --scope single --sharing none --required-bytes 1mb --limit-bytes 1gb \
    --secret key=disk-key --label tier=fast --group data --opt kind=ssd data
  m volume create --driver absent --type block --scope multi --sharing all --topology-required zone=north \
    --availability pause waiting

  service --name web --replicas 2 --network name=front,alias=www --network six --publish 18080:8080 \
    --publish 17000:7000/udp \
    --publish mode=host,target=7000 --update-monitor 100ms --update-order start-first --rollback-parallelism 2 \
    --env COLOR=blue $probe
  service --name everywhere --mode global --network back --endpoint-mode dnsrr --label on=all $probe
  service --name batch --mode replicated-job --replicas 2 --max-concurrent 1 $tools sh -c true
  service --name sweep --mode global-job $tools sh -c true
  echo '{"auths": {"https://index.docker.io/v1/": {"auth": "bmFtZTpwYXNzd29yZA=="}}}' >"$dir/docker/config.json"
  DOCKER_CONFIG=$dir/docker service --name idle --replicas 0 --with-registry-auth $probe
  service --name stuck --update-monitor 1s $tools sleep 1d
  service --name store --network aux \
    --secret source=password,target=/run/password,uid=7,gid=8,mode=0440 --config settings \
    --config source=greeting,target=/greeting \
    --mount type=volume,source="${volumes[0]}",target=/store,volume-label=a=b \
    --mount type=cluster,source=data,target=/data \
    --mount type=tmpfs,target=/scratch,tmpfs-size=1m \
    --reserve-cpu .01 --reserve-memory 8m --limit-cpu 1 --limit-memory 64m --limit-pids 50 --generic-resource GPU=1 \
    --constraint node.labels.zone==south --placement-pref spread=node.labels.zone --replicas-max-per-node 2 \
    --health-cmd true --health-interval 2s --health-retries 20 --health-timeout 30s --health-start-period 10s \
    --restart-condition on-failure --restart-max-attempts 3 --restart-window 1m --stop-grace-period 2s \
    --stop-signal SIGTERM \
    --env 'SLOT={{.Task.Slot}}' --hostname store --host db:10.61.0.9 --dns 10.61.0.10 --dns-search example.com \
    --dns-option ndots:2 \
    --init --user 0:0 --group 100 --workdir / --read-only --cap-drop MKNOD --cap-add NET_BIND_SERVICE \
    --oom-score-adj 10 \
    --sysctl net.ipv4.ip_unprivileged_port_start=0 --ulimit nofile=1024:2048 --log-driver json-file \
    --log-opt max-file=2 \
    --container-label c=d $tools sleep 1d
} >/dev/null

# A stack that is older than its history, and a directory that a node creates for a bind mount.
service --name bound_old --label com.docker.stack.namespace=bound --replicas 0 $probe >/dev/null
echo "services: {app: {image: '$tools', command: [sleep, 1d], volumes: ['$dir/bound:/bound']}}" |
  m deploy --wait --quiet --resolve-image never --compose-file - bound >/dev/null

say "starting a locked manager that changes its CA while its worker is off"
up locked 127.0.0.62 --no-swarm
init locked --autolock
join away 127.0.0.63 locked 127.0.0.62
echo locked | on locked secret create password - >/dev/null
on locked service create --quiet --no-resolve-image --name web --secret password $tools sleep 1d >/dev/null
key=$(on locked swarm unlock-key --quiet)
# Its task keeps its place while the node is unreachable.
on locked service create --quiet --no-resolve-image --name stranded --constraint node.hostname==away \
  $tools sleep 1d >/dev/null
stop away
down() { on locked node ls --format '{{.Hostname}} {{.Status}}' | grep -qx 'away Down'; }
wait_for 60 down
on locked swarm ca --rotate --detach >/dev/null
changed() { [ "$(grep -c BEGIN "$nodes/locked/certificates/swarm-node.crt")" = 2 ]; }
wait_for 60 changed
stop locked

service --name local --label meshswarm.publish.18082/tcp=127.0.0.60 --publish 18082:8080 $probe >/dev/null
say "starting a node with the built-in engine, and with users"
. scripts/release/record-builtin.sh
say "starting a swarm with volume snapshots, sites, schedules, webhooks and a build cache"
. scripts/release/record-holder.sh
say "starting a swarm with a deploy history, sent files, kept volumes, a DNS credential and backups"
. scripts/release/record-deployer.sh
say "starting a swarm with a deployer, seeded volumes, kept logs, WAL and a backup of its volumes"
. scripts/release/record-archiver.sh
say "starting a swarm with devices, egress lists, a large deploy and a backup of its images, and killing it"
. scripts/release/record-crashed.sh
say "recovering a swarm, and giving it guards, a sleeping stack, certificates for tasks and backups in place"
. scripts/release/record-heir.sh

say "waiting for a snapshot"
snapshot() { ls "$nodes"/manager/raft/snapshots/*[0-9]/state.bin; }
wait_for 300 snapshot

say "changing things"
{
  m service update --quiet --env-add COLOR=green web
  echo second | m secret rotate --quiet password -
  m service update --quiet --force batch
  DOCKER_CONFIG=$dir/docker m service update --quiet --with-registry-auth --label-add again=yes idle
  SHOP_TOKEN=token m deploy --detach=false --quiet --resolve-image never --compose-file "$dir/source/shop.yaml" shop
  DOCKER_HOST=unix://$dir/manager.sock docker run --detach --name "$container" --network front \
    --network-alias guest $probe
  service --name refused --detach --publish 12377:8080 $probe # the manager's own port
  ! m service update --quiet --args false stuck 2>/dev/null || die "an update to a missing program succeeded"
  # A rotation that does not end: it replaces the first task, and waits an hour before the second.
  echo 'step = 1' | m config create pace -
  service --name slow --replicas 2 --config pace --update-delay 1h --stop-signal KILL $tools sleep 1d
  echo 'step = 2' | m config rotate --detach pace -
} >/dev/null
# The new task must be running. Otherwise the update would time out when a test opens the directory, and be rolled back.
replaced() {
  [ "$(m service ps "$1" --filter desired-state=shutdown --quiet | wc -l)" = 1 ] &&
    [ "$(m service ps "$1" --filter desired-state=running --format '{{.CurrentState}}' | grep -c ^Running)" = 2 ]
}
wait_for 60 replaced slow

# An update that does not end, and whose old task keeps its former port.
service --name moving --replicas 2 --publish 18083:8080 --update-delay 1h --stop-signal KILL $probe >/dev/null
m service update --detach --publish-rm 8080 --publish-add 18083:7000 moving >/dev/null
wait_for 60 replaced moving
# A one-off command that still runs.
"$meshswarm" --host "unix://$dir/manager.sock" run -T bound_app sh -c 'echo running; exec sleep 1d' \
  </dev/null >"$dir/one-off" 2>/dev/null &
servers+=($!)
wait_for 60 grep running "$dir/one-off"

stop manager worker

# pack NODE [UNLOCK-KEY] packs a node's directory without logs and sockets, and records what the released program reads
# from the packed files.
pack() {
  local socket
  mkdir "$dir/$1"
  # engine/runsc and secret-env are copies of the program. engine/run and the pid files have process IDs, which mean
  # other processes where tests run.
  tar -C "$nodes/$1" --exclude ./log --exclude ./lock --exclude '*.sock' --exclude ./csi/mounts \
    --exclude ./engine/runsc --exclude ./engine/run --exclude ./secret-env --exclude './engine/c/*/pid' -c . |
    tar -C "$dir/$1" -xp
  # An archive has no sockets. A file refuses connections, too, like the socket of a shim after a loss of power.
  for socket in $(cd "$nodes/$1" && find . -name shim.sock); do : >"$dir/$1/$socket"; done
  archive "$dir/$1" >"$dir/out/$1.tar.gz"
  "$released" read "$dir/$1" "$dir/out/$1" "${@:2}"
}
pack manager
pack worker
pack locked "$key"
pack builtin
cat "$dir/builtin.jsonl" >>"$dir/out/builtin.node.jsonl"
for node in holder keeper deployer archiver crashed heir; do
  pack "$node"
  echo '{"Kind":"folder","Object":"'"$nodes/$node"'"}' >>"$dir/out/$node.node.jsonl"
done
archive "$dir/external" >"$dir/out/external.tgz"
mkdir -p "$out"
rm -f "$out"/*
cp "$dir"/out/* "$out"
say "$out has"
ls -sh "$out"
