# A part of record.sh, which defines the functions and variables. It uses the servers of record-holder.sh, and
# leaves the stopped manager "deployer" with the built-in engine. $dir/external gets its project, its DNS zone and its
# backups. integration/released/deployer_test.go checks what is made here.
# shellcheck shell=bash

project=${external:?}/project api=http://${addr:?}:18053/client/v4 own=127.0.0.67
p() { on deployer "$@"; }
start() { p service create --quiet --no-resolve-image --stop-signal KILL --update-monitor 100ms "$@"; }
mkdir -p "$project/pages/sub"
cp integration/released/testdata/wiki.yaml "$project/compose.yaml"
{ echo "key=$(openssl rand -base64 32)" && sed '/^key=/d; s,swarm/one,swarm/two,' "$external/outside.conf"; } \
  >"$project/outside.conf"
openssl rand -base64 32 >"$external/backup.key"

# deploy EDITION deploys the project with this word in each of its files.
deploy() {
  echo -n "$1 setting" >"$project/app.conf"
  echo -n "$1 page" >"$project/pages/sub/index"
  echo -n "$1 greeting" >"$project/motd"
  p deploy --wait --wait-timeout 3m --quiet --resolve-image never --compose-file "$project/compose.yaml" wiki
}
stored() { p volume snapshots --quiet --outside "$project/outside.conf" "$1" | grep .; }
# is_final reports whether the bucket has what the stopped service wrote last.
is_final() { [ "$(p volume export ended --outside "$project/outside.conf" | tar -xO --wildcards '*note')" = last ]; }
zone() { curl --fail --silent --noproxy '*' --oauth2-bearer "$(cat "${dir:?}/dns-token")" "$api/$1"; }
# published saves the zone, once it has the site's address and no challenge.
published() {
  zone zones/id-example.org/dns_records >"$external/zone.json" &&
    grep -qF "\"$own\"" "$external/zone.json" && ! grep -q _acme-challenge "$external/zone.json"
}
# wildcard saves the wildcard's certificate, once it is no longer a temporary one.
wildcard() {
  openssl s_client -connect $own:18443 -servername any.apps.example.org </dev/null |
    openssl x509 >"$external/wildcard.pem" && openssl x509 -in "$external/wildcard.pem" -noout -issuer | grep Pebble
}
has_failed() { grep 'lost.example.net has no certificate: ' <(p status 2>&1); }
backed_up() { find "$external/buckets/copies/swarm/two" -type f -path '*backup*' | grep .; }

up deployer $own --no-swarm --runtime builtin
init deployer
{
  docker --host "unix://$dir/deployer.sock" import --change 'ENTRYPOINT ["/small"]' - "${small:?}" \
    <"$dir/layered/lower.tar"
  docker --host "unix://$dir/deployer.sock" save --output "$external/small.tar" "$small"
  p secret create dns "$dir/dns-token"
  p node update --label-add meshswarm.web.address=$own deployer
  p swarm update --web-http-port 18081 --web-https-port 18443 --acme-directory "https://$addr:14000/dir" \
    --acme-ca "$dir/own.crt" --dns-provider "$api:dns"

  # The history has a success, a failure, a rollback and another success.
  deploy first
  p exec wiki_app /small write /cache/note "in an unnamed volume"
  HOOK_READS=/missing deploy broken 2>/dev/null && die "a deploy with a failing hook succeeded"
  p stack rollback --quiet wiki 1
  HOOK_READS=/etc/app.conf deploy second # a variable that had a value cannot simply be left out
  p stack history --format '{{.Number}} {{.User}} {{.Outcome}} {{.Images}}' wiki >"$external/history"

  # Snapshots on request: one stays, one is removed, and the newest is the one that a restored swarm continues from.
  p exec wiki_db /small write /store/note earlier
  p volume snapshot wiki_data >"$external/snapshot-id"
  p exec wiki_db /small write /store/note removed
  removed=$(p volume snapshot wiki_data)
  p exec wiki_db /small write /store/note newest
  p volume snapshot wiki_data
  p volume snapshot wiki_data --remove "$removed"

  # A volume with a final snapshot, and one whose off-site backups have been turned off.
  p secret create outside "$project/outside.conf"
  for name in ended former; do
    start --name $name --mount type=volume,source=$name,target=/store --label meshswarm.volumes.outside=outside \
      "$small" wait
    wait_for 120 stored $name
  done
  p exec ended /small write /store/note last
  p service scale --detach ended=0
  wait_for 120 is_final
  p service update --quiet --label-rm meshswarm.volumes.outside --label-add meshswarm.volumes.copies=1 former

  # An update that was rolled back, and a site that the CA cannot validate.
  start --name undone --update-failure-action rollback --web lost.example.net:8080 "$small" listen
  p service update --quiet --args 'cat /missing' undone 2>/dev/null && die "an update to a failing command succeeded"

  wait_for 120 has_failed
  wait_for 120 wildcard
  wait_for 120 published
  # record-archiver.sh backs up volumes.
  p backup --outside "$project/outside.conf" --passphrase-file "$external/backup.key" --volumes=false
  wait_for 120 backed_up
} >/dev/null
stop deployer
