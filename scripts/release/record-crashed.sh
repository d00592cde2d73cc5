# A part of record.sh, which defines the functions and variables. It uses the bucket of record-holder.sh, and
# leaves the manager "crashed" with the built-in engine. That node is killed, because a manager that stops cleanly
# leaves no entries in raft.tail. $dir/external/crashed gets its project and what it has printed.
# integration/released/crashed_test.go checks what is made here.
# shellcheck shell=bash

kept=${external:?}/crashed own=127.0.0.68 access=${dir:?}/out/crashed.previews.access
c() { on crashed "$@"; }
previews() { "${meshswarm:?}" --host "$access" "$@"; }
shared=shared.meshswarm.alt/released/small.alt:1
mkdir -p "$kept/cafe/menu"
{ echo "key=$(openssl rand -base64 32)" && sed '/^key=/d; s,swarm/one,swarm/four,' "$external/outside.conf"; } \
  >"$kept/outside.conf"

cp integration/released/testdata/cafe.yaml "$kept/cafe/compose.yaml"
printf '%s\n' "FROM ${small:?}" 'RUN ["/small", "write", "/built", "by a deploy"]' >"$kept/cafe/Dockerfile"
echo '*' >"$kept/cafe/.dockerignore"
echo -n "from git" >"$kept/cafe/menu/tracked"
git init --quiet --template= "$kept/cafe"
git -C "$kept/cafe" add .
echo -n "from a laptop" >"$kept/cafe/menu/untracked"

cat >"$kept/preview.yaml" <<END
services:
  app:
    image: $shared
    command: [wait]
    stop_signal: KILL
    networks: [mail]
    secrets: [smtp]
    configs: [{source: motd, target: /motd}]
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 100ms}, restart_policy: {delay: 1s}}
networks: {mail: {external: true}}
secrets: {smtp: {external: true}}
configs: {motd: {external: true}}
volumes: {data: }
END

cat >"$dir/dropped.yaml" <<END
services:
  app:
    image: $shared
    command: [wait]
    stop_signal: KILL
    volumes: ["data:/data", "ledger:/ledger"]
    x-backup: false
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==absent]}}
volumes: {data: , ledger: {name: ledger, external: "\${EXTERNAL}"}}
END

# The deploy of this stack is stored in parts, and does not end until the node gets a label. Sealed parts cannot be
# compressed, so the filler is chosen to have a boundary of state/part.go: most parts are then small and equal.
filler=$(printf '1c383cd30b7c298ab50293adfecb7b18%.0s' {1..16500})
cat >"$dir/large.yaml" <<END
services:
  gate:
    image: $small
    command: [cat, /layer]
    deploy: {mode: replicated-job, placement: {constraints: [node.labels.gate==open]}}
  app:
    image: $small
    command: [wait]
    depends_on: {gate: {condition: service_completed_successfully}}
    deploy: {replicas: 0, labels: {filler: "<$filler>"}}
END

has_dropped() { c volume ls | grep dropped_data; }
is_absent() { c node ls --format '{{.Hostname}} {{.Status}}' | grep 'absent Down'; }
# is_rehearsed reports whether a rehearsal has found the state, the images and the volumes in the bucket.
is_rehearsed() {
  c backup --verify >"$dir/rehearsal" && grep -i image "$dir/rehearsal" && grep cafe_orders "$dir/rehearsal"
}
# has_order reports whether the bucket has what a task has written.
has_order() { c volume export cafe_orders --outside "$kept/outside.conf" | tar -xO --wildcards '*first' | grep tea; }
# has_large reports whether the newest state backup has the large deploy.
has_large() {
  rm -rf "$dir/restored"
  "$meshswarm" restore --outside "$kept/outside.conf" --passphrase-file "$external/backup.key" \
    --data-dir "$dir/restored" && "${released:?}" read "$dir/restored" "$dir/restored" &&
    grep -qF "<${filler:0:32}" "$dir/restored.state.jsonl"
}

up crashed $own --no-swarm --runtime builtin
init crashed
{
  c swarm update --web-http-port 18081 --web-https-port 18443
  c node update --label-add previews=true crashed
  c image load --input "$external/small.tar"
  c image share "$small"
  c backup --outside "$kept/outside.conf" --passphrase-file "$external/backup.key"

  FIRST=yes c deploy --wait --wait-timeout 3m --quiet --compose-file "$kept/cafe/compose.yaml" cafe
  c exec cafe_app /small write /orders/first tea
  c deploy --wait --wait-timeout 3m --quiet --compose-file "$kept/cafe/compose.yaml" cafe
  c volume snapshot cafe_orders

  c network create mail
  echo -n "a shared secret" | c secret create smtp -
  echo -n "a shared config" | c config create motd -
  c network share mail 'preview-*'
  c secret share smtp 'preview-*'
  c config share motd 'preview-*'
  c access add previews --stack 'preview-*' --constraint node.labels.previews==true --limit-memory 256M \
    --egress public --remove-volumes --port 12378 --expiry 24h --output "$access"
  c access update previews --expiry 87600h
  wait_for 60 previews stack ls

  # The logs have two stacks of one name, whose deploys have the same number.
  previews deploy --wait --quiet --compose-file "$kept/preview.yaml" preview-1
  previews stack rm --volumes --force preview-1
  previews deploy --wait --quiet --compose-file "$kept/preview.yaml" preview-1

  # A node that is down has yet to delete the volume of a removed stack, but not the one that the stack has given up.
  join absent 127.0.0.63 crashed $own --runtime builtin
  for EXTERNAL in false true; do
    EXTERNAL=$EXTERNAL c deploy --wait --wait-timeout 3m --quiet --compose-file "$dir/dropped.yaml" dropped
    wait_for 60 has_dropped
  done
  on absent down
  wait_for 60 is_absent
  c stack rm --volumes --force dropped

  c deploy --detach --quiet --resolve-image never --compose-file "$dir/large.yaml" large
  wait_for 180 has_order
  wait_for 180 has_large
  wait_for 180 is_rehearsed
  c backup --verify-every 7d

  c stack history --format '{{.Number}} {{.User}} {{.Outcome}} {{.Images}}' cafe >"$kept/history"
  echo -n "only in the tail" | c config create last -
} >/dev/null
kill -KILL "$(process crashed)"
wait_for 60 ended crashed

# A full tail moves to raft.db, which may just have happened.
mkdir "$dir/tailless"
cp -a "${nodes:?}/crashed/"{certificates,node.json,raft} "$dir/tailless"
tr '\0-\376' '\377' <"$nodes/crashed/raft/raft.tail" >"$dir/tailless/raft/raft.tail"
"$released" read "$dir/tailless" "$dir/tailless"
! grep -q '"Name":"last"' "$dir/tailless.state.jsonl" || die "raft.tail does not have the last change: try again"
