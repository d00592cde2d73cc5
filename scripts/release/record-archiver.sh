# A part of record.sh, which defines the functions and variables. It uses the bucket of record-holder.sh, and
# leaves the stopped manager "archiver" with the built-in engine. $dir/external/archiver gets its project and what it
# has printed. integration/released/archiver_test.go checks what is made here.
# shellcheck shell=bash

kept=${external:?}/archiver own=127.0.0.69 access=${dir:?}/out/archiver.ci.access
a() { TZ=UTC on archiver "$@"; }
ci() { "${meshswarm:?}" --host "$access" "$@"; }
mkdir -p "$kept"/blog/{site,theme} "$dir/preview/many"
cp integration/released/testdata/blog.yaml "$kept/blog/compose.yaml"
echo -n "from the project" >"$kept/blog/site/contested"
{ echo "key=$(openssl rand -base64 32)" && sed '/^key=/d; s,swarm/one,swarm/three,' "$external/outside.conf"; } \
  >"$kept/outside.conf"

# This project has a build, and so many files that they travel in an image.
touch "$dir"/preview/many/{1..500}
echo -n "one of many" >"$dir/preview/many/last"
printf '%s\n' "FROM ${small:?}" 'RUN ["/small", "write", "/built", "by a deployer"]' >"$dir/preview/Dockerfile"
cat >"$dir/preview/compose.yaml" <<'END'
services:
  app:
    build: .
    command: [wait]
    stop_signal: KILL
    volumes: [{type: bind, source: ./many, target: /many, read_only: true, x-mount: send}]
END

# The deploy of this stack does not end until the node gets a label. A job has no timeout.
cat >"$dir/pending.yaml" <<END
services:
  gate:
    image: $small
    command: [cat, /layer]
    deploy: {mode: replicated-job, placement: {constraints: [node.labels.gate==open]}}
  app:
    image: $small
    command: [wait]
    stop_signal: KILL
    depends_on: {gate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 100ms}}
END

# publish EDITION has the deployer deploy the blog, with this word in its page and its style. Its link leads to the
# page only in the first edition.
publish() {
  local file target=upload
  [ "$1" != first ] || target=page
  ln -sfn $target "$kept/blog/site/link"
  for file in site/page theme/style; do echo -n "$1 ${file#*/}" >"$kept/blog/$file"; done
  ci deploy --wait --wait-timeout 3m --quiet --compose-file "$kept/blog/compose.yaml" blog
}
# pg PROGRAM ARGUMENT… runs a program of PostgreSQL, which refuses to run as root.
pg() { unshare --map-user nobody "${postgres:?}/$1" "${@:2}"; }
sql() { pg psql --quiet --no-psqlrc --host "$dir" --command "$1" postgres; }
# exported VOLUME PATTERN FLAG… prints the matching files of a volume's export.
exported() { a volume export "$1" "${@:3}" | tar -xO --wildcards "$2"; }
# has_row ROW FLAG… saves the WAL of the database's export, and reports whether it has that row.
has_row() { exported pgdata '*pg_wal/0*' "${@:2}" >"$kept/$1.wal" && grep -q "the $1 row" "$kept/$1.wal"; }
# has_volumes reports whether the bucket has the volumes that a task has changed.
has_volumes() {
  a volume snapshots --outside "$kept/outside.conf" >"$dir/backed-up" &&
    grep blog_site "$dir/backed-up" && grep blog_app "$dir/backed-up"
}
# is_unavailable requests a page of a site without tasks.
is_unavailable() {
  curl --silent --insecure --noproxy '*' --resolve idle.internal:18443:$own --write-out '%{http_code}' \
    https://idle.internal:18443/missed | grep '503$'
}
has_request() { a web logs idle.internal >"$kept/requests" && grep missed "$kept/requests"; }

up archiver $own --no-swarm --runtime builtin --keep-logs-for 7300d # as long as the certificates are valid
init archiver
{
  a swarm update --web-http-port 18081 --web-https-port 18443
  a image load --input "$external/small.tar"
  a image share "$small"
  a access add ci --stack blog --stack 'preview-*' --domain blog.internal --port 12378 --expiry 87600h \
    --output "$access"
  wait_for 60 ci stack ls

  # The history has a success, a failure that was undone, and a success that has kept a task's changes.
  publish first
  ci exec blog_app /small write /site/contested "from a task"
  ci exec blog_app /small write /site/upload "an upload"
  ci exec blog_app /small write /cache/note "in an unnamed volume"
  HOOK_READS=/missing publish broken 2>/dev/null && die "a deploy with a failing hook succeeded"
  HOOK_READS=/layer publish second
  a stack history --format '{{.Number}} {{.User}} {{.Outcome}} {{.Images}}' blog >"$kept/history"

  ci deploy --wait --quiet --compose-file "$dir/preview/compose.yaml" preview-1
  ci stack stop preview-1
  a deploy --detach --quiet --resolve-image never --compose-file "$dir/pending.yaml" pending

  # Only the node's kept logs have the output of a removed stack, and the failed requests of a site.
  echo "services: {app: {image: '$small', command: [wait], stop_signal: KILL}}" |
    a deploy --wait --quiet --resolve-image never --compose-file - removed
  a stack rm removed
  a service create --quiet --no-resolve-image --name idle --replicas 0 --web idle.internal:8080 "$small" listen
  wait_for 60 is_unavailable
  wait_for 60 has_request

  a backup --outside "$kept/outside.conf" --passphrase-file "$external/backup.key"
  wait_for 180 has_volumes

  # The machine's PostgreSQL writes to this service's volume. An image with it, or its tables, would take megabytes in
  # the repository, so the tables are outside the volume.
  a service create --quiet --no-resolve-image --name db --stop-signal KILL --restart-delay 1s \
    --mount type=volume,source=pgdata,target=/pg --label=meshswarm.volumes.{backup=true,wal=true} "$small" wait
  pg initdb --no-sync --no-locale --auth trust --wal-segsize 1 "$dir/pg"
  pg pg_resetwal "$dir/pg"
  mv "$dir/pg/base" "$dir/tables"
  ln -s "$dir/tables" "$dir/pg/base"
  printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$dir'" autovacuum=off full_page_writes=off \
    >"$dir/pg/postgresql.conf"
  pgdata=$(a volume inspect --format '{{.Mountpoint}}' pgdata)/data
  mv "$dir/pg" "$pgdata"
  pg pg_ctl start --pgdata "$pgdata" --log "$dir/postgres.log"
  servers+=("$(head -n 1 "$pgdata/postmaster.pid")")
  sql "create table notes (note varchar(20))"

  # No snapshot has these rows.
  a volume snapshot pgdata >"$kept/snapshot-id"
  sql "insert into notes values ('the first row')"
  wait_for 60 has_row first --snapshot newest
  date --utc +%FT%T.%NZ >"$kept/first.time"
  sql "insert into notes values ('the second row')"
  wait_for 180 has_row second --outside "$kept/outside.conf"
  a logs --timestamps removed >"$kept/logs"
} >/dev/null
stop archiver
pg pg_ctl stop --silent --mode immediate --pgdata "$pgdata"
has_row first --outside "$kept/outside.conf" --time "$(cat "$kept/first.time")"
has_row second --outside "$kept/outside.conf"
