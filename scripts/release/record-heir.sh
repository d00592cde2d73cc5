# A part of record.sh, which defines the functions and variables. It uses the servers of record-holder.sh, and leaves
# the stopped manager "heir" with the built-in engine. $dir/external/heir gets its project and what it has printed.
# integration/released/heir_test.go checks what is made here.
#
# The swarm is recovered from a recorded backup of 0.6. That gives it a generation, and what only a swarm with an older
# past stores: open routes and kept host names.
# shellcheck shell=bash

kept=${external:?}/heir own=127.0.0.70 access=${dir:?}/guests.access
i() { TZ=UTC on heir "$@"; }
guests() { "${meshswarm:?}" --host "$access" "$@"; }
shared=shared.meshswarm.alt/released/small.alt:1
bucket=$external/buckets/copies/swarm/five

mkdir -p "$kept/inn" "$dir"/{media,former}
cp integration/released/testdata/inn.yaml "$kept/inn/compose.yaml"
echo -n "the first pin" >"$kept/inn/pin"

# The store begins with the last state backup of the former swarm.
tar -xzf integration/testdata/released/0.6/external.tgz -C "$dir/former"
last=$(cd "$dir/former/buckets/copies/swarm/three" && printf '%s\n' backups/*/* | tail -n 1)
curl --fail --silent --show-error --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 --user released:example \
  --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --upload-file "$dir/former/buckets/copies/swarm/three/$last" \
  "http://${addr:?}:19000/copies/swarm/five/$last"
cp "$dir/former/backup.key" "$kept"
{ sed s,swarm/three,swarm/five, "$dir/former/archiver/outside.conf" && echo addressing=path; } >"$kept/outside.conf"

# Tests take the data of this stack away.
cat >"$dir/annex.yaml" <<END
x-small: &small {image: $shared, command: [wait], stop_signal: KILL, deploy: {update_config: {monitor: 100ms}}}
services:
  till: {<<: *small, volumes: ["till:/till"], x-backup: false}
  gallery: {<<: *small, volumes: ["$dir/media:/media"], x-backup: true}
volumes: {till: }
END

cat >"$dir/guest.yaml" <<END
services:
  app:
    image: $shared
    command: [serve]
    stop_signal: KILL
    x-web: guest.internal:8080,http
    deploy: {update_config: {monitor: 100ms}}
END

# Only an unfinished deploy has its deployer's limits. This one waits for a label that no node gets.
cat >"$dir/queued.yaml" <<END
services:
  gate:
    image: $shared
    command: [cat, /layer]
    deploy: {mode: replicated-job, placement: {constraints: [node.labels.gate==open]}}
  app:
    image: $shared
    command: [wait]
    depends_on: {gate: {condition: service_completed_successfully}}
END

# answers HOST STATUS requests a site's first page.
answers() { curl --silent --noproxy '*' --header "Host: $1" --write-out '%{http_code}' "$own:18081" | grep "$2$"; }
has_lost_node() { i node ls --format '{{.Hostname}} {{.Status}}' | grep 'archiver Down'; }
has_open_route() { grep 'idle.internal is open' <(i status 2>&1); }
is_asleep() { i stack ls | grep -i '^guest-1 .*sleep' && has_no_task guest-1_app; }
has_no_task() { ! i service ps "$1" --format '{{.CurrentState}}' | grep ^Running; }
has_refusal() {
  answers deaf.internal 502 && i web logs deaf.internal >"$kept/requests" && grep port=8081 "$kept/requests"
}
# is_backed_up VOLUME TEXT reports whether the newest snapshot in the bucket has the text.
is_backed_up() { i volume export "$1" --outside "$kept/outside.conf" | grep -aF "$2"; }
has_pack_index() { find "$bucket/index" -type f | grep .; }
# has_stored TEXT… reports whether the newest state backup has each text.
has_stored() {
  local text
  rm -rf "$dir/restored"
  "$meshswarm" restore --outside "$kept/outside.conf" --passphrase-file "$kept/backup.key" --data-dir "$dir/restored" &&
    "${released:?}" read "$dir/restored" "$dir/restored" || return
  for text; do grep -qF "$text" "$dir/restored.state.jsonl" || return; done
}
is_renewed() {
  i exec inn_spool /small cat /mail.pem >"$dir/renewed.pem" && ! cmp "$dir/renewed.pem" "$dir/ordered.pem"
}

"$meshswarm" restore --outside "$kept/outside.conf" --passphrase-file "$kept/backup.key" \
  --data-dir "${nodes:?}/heir" >/dev/null
up heir $own --runtime builtin --keep-logs-for 7300d
{
  # The service idle stays, with its site on a private domain. The swarm gets today's level once the lost node is gone.
  wait_for 60 has_lost_node
  i node rm --force archiver
  wait_for 60 has_open_route
  for stack in blog pending preview-1; do i stack rm --volumes --force $stack; done
  i service rm db
  i access rm ci
  i volume rm --force pgdata
  i backup --images=false
  i swarm take-over

  i swarm update --acme-directory "https://$addr:14000/dir" --acme-ca "$dir/own.crt"
  i image load --input "$external/small.tar"
  i image share "${small:?}"
  i deploy --wait --wait-timeout 3m --quiet --compose-file "$kept/inn/compose.yaml" inn
  i deploy --wait --wait-timeout 3m --quiet --compose-file "$dir/annex.yaml" annex

  i exec inn_front /small write /var/cache/front/page "in a cache"
  i exec inn_desk /small write /guests/first "in a named volume"
  i exec inn_desk /small write /notes/first "in an unnamed volume"
  i exec inn_spool /small write /spool/first "in a node's own volume"
  i exec annex_till /small write /till/first "in a volume without a backup"
  echo -n "the second pin" | i secret rotate --quiet inn_pin -

  # Each snapshot adds a pack, and a few packs get an index.
  for picture in 1 2 3 4 5; do
    i exec annex_gallery /small write /media/$picture "picture $picture"
    wait_for 120 i volume snapshot "$dir/media"
    wait_for 120 is_backed_up "$dir/media" "picture $picture"
  done
  wait_for 60 has_pack_index
  i volume snapshot inn_spool
  wait_for 120 is_backed_up inn_spool "in a node's own volume"
  wait_for 120 is_backed_up "$(i volume ls --quiet | grep ^inn_desk.1.unnamed)" "in an unnamed volume"

  # Another spelling of the CA's address counts as another CA, whose certificate replaces the first one.
  i exec inn_spool /small cat /mail.pem >"$dir/ordered.pem"
  i swarm update --acme-directory "https://$addr:14000/dir?again"
  wait_for 120 is_renewed
  i exec inn_desk /small cat /tls/desk.crt >"$kept/desk.crt"
  i web ca >"$kept/sites.pem"

  # This stack sleeps for the second time.
  i access add guests --stack 'guest-*' --domain guest.internal --sleep 2s --port 12378 --expiry 87600h \
    --output "$access"
  wait_for 60 guests stack ls
  guests deploy --wait --quiet --compose-file "$dir/guest.yaml" guest-1
  wait_for 60 is_asleep
  wait_for 60 answers guest.internal 204
  wait_for 60 is_asleep
  guests deploy --detach --quiet --compose-file "$dir/queued.yaml" guest-2

  i service create --quiet --detach --no-resolve-image --name deaf --stop-signal KILL --web deaf.internal:8081,http \
    "$shared" wait
  wait_for 120 has_refusal

  docker --host "unix://$dir/heir.sock" run --name tagged --network none --label room=7 --log-opt labels=room \
    --log-opt tag=porter "$small" cat /layer
  wait_for 180 has_stored '"Name":"deaf"' '"KeptHostnames"' '"Caches":true' '"Served":true'
} >/dev/null

# A tool that still runs beside a task.
"$meshswarm" --host "unix://$dir/heir.sock" exec -T --image $shared inn_clock /small wait </dev/null >"$dir/tool" 2>&1 &
servers+=($!)
wait_for 60 grep waiting "$dir/tool"
stop heir

# Encrypted backups cannot be compressed, so only the newest of the generation goes into the repository.
printf '%s\n' "$bucket"/backups/*-*/* | head -n -1 | xargs --no-run-if-empty rm
