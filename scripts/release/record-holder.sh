# A part of record.sh, which defines the functions and variables. It leaves the stopped manager "holder" and its
# worker "keeper", both with the built-in engine. $dir/external gets what belongs to neither node: see the type External
# in internal/testing/releaseddatatest. integration/released/holder_test.go checks what is made here.
# shellcheck shell=bash

external=${dir:?}/external addr=127.0.0.65 built=released/built:1
h() { on holder "$@"; }
create() { h service create --quiet --no-resolve-image --stop-signal KILL "$@"; }
mkdir -p "$external"/{buckets/copies,context,exports,sites} "$dir"/files/{empty,sub}

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=own.example.org \
  -addext subjectAltName=DNS:own.example.org,IP:$addr -keyout "$dir/own.key" -out "$dir/own.crt" 2>/dev/null
(cd "$dir/source" && CGO_ENABLED=0 go build -o "$dir/servers" ./servers)
"$dir/servers" "$dir/own.crt" "$dir/own.key" "$dir/dns-token" >"$dir/notifications" &
servers+=($!)
rclone serve s3 --quiet --addr $addr:19000 --auth-key released,example --config '' --cache-dir "$dir/rclone" \
  "$external/buckets" &
servers+=($!)
printf '%s\n' "key=$(openssl rand -base64 32)" endpoint=http://$addr:19000 bucket=copies prefix=swarm/one \
  access-key-id=released secret-access-key=example >"$external/outside.conf"

up holder $addr --no-swarm --runtime builtin
init holder --task-history-limit 2

# The image does not contain the first stage, so only the build cache has its layers.
cp "$dir/small/small" "$external/context"
cat >"$external/context/Dockerfile" <<'END'
FROM scratch AS first
COPY small /
RUN --mount=type=cache,target=/cache ["/small", "write", "/cache/kept", "from a cache mount"]
RUN ["/small", "write", "/built", "from a build"]

FROM scratch
COPY --from=first /small /built /
ENTRYPOINT ["/small"]
END
h build --quiet --tag $built "$external/context" >"$external/image-id"

(
  cd "$dir/files" || exit
  echo -n first >note
  printf '%70000s\n' one two three >sub/blocks
  truncate --size 200K sparse && echo end >>sparse
  echo private >'sub/größe 1' && chmod 640 'sub/größe 1'
  ln sub/blocks hard
  ln -s sub/blocks soft
  tar --sparse --owner 70 --group 71 --numeric-owner -cf "$dir/files.tar" .
)

# copied TEXT reports whether the newest snapshot in the bucket has this note.
copied() { [ "$(h volume export files --outside "$external/outside.conf" | tar -xO --wildcards '*note')" = "$1" ]; }
# snapshots DIR lists the IDs of the snapshots below a directory.
snapshots() { find "$1" -type f -regex '.*/snapshots/\([^/]+/\)?[0-9a-f]+' -printf '%f\n' | sort; }
in_step() {
  local all
  all=$(snapshots "$external/buckets")
  [ "$all" = "$(snapshots "${nodes:?}/holder")" ] && [ "$all" = "$(snapshots "$nodes/keeper")" ]
}
# served HOST saves the certificate that the keeper serves. A temporary one is self-signed, and does not count.
served() {
  local file=$external/sites/$1
  openssl s_client -connect 127.0.0.66:18443 -servername "$1" </dev/null | openssl x509 >"$file" || return
  if [ "$1" = own.example.org ]; then
    cmp "$file" "$dir/own.crt"
  else
    [ "$(openssl x509 -in "$file" -noout -issuer_hash)" != "$(openssl x509 -in "$file" -noout -subject_hash)" ]
  fi
}
has_run() { h service ps tick --format '{{.CurrentState}}' | grep ^Complete; }

{
  h volume import files --input "$dir/files.tar" --node holder
  join keeper 127.0.0.66 holder $addr --runtime builtin
  h node update --label-add meshswarm.web.keys=true keeper
  h swarm update --web-http-port 18081 --web-https-port 18443 --acme-directory https://$addr:14000/dir \
    --acme-ca "$dir/own.crt" --acme-email ops@example.org
  h secret create outside "$external/outside.conf"
  cat "$dir"/own.{crt,key} | h secret create own -
  echo -n "a secret" | h secret create password -
  echo http://$addr:18090/ops | h notify add --grace 1s ops -
  echo http://$addr:18090/alive | h notify add --type ntfy --ping 1s alive -

  create --name store --restart-delay 1s --mount type=volume,source=files,target=/data --secret-env PASSWORD=password \
    --label 'meshswarm.pre_start=cat /built' --web wiki.internal:8080 --web own.example.org:8080,cert=own \
    --web acme.example.org,redirect=wiki.internal $built wait
  h service update --quiet --label-add=meshswarm.volumes.{copies=1,every=5s,keep=100,outside=outside} store
  wait_for 60 copied first
  h exec store /small write /data/note second
  wait_for 60 copied second
  h service update --quiet --label-add meshswarm.volumes.every=24h store

  create --name tick --detach --mode replicated-job --constraint node.hostname==holder \
    --schedule '*/10 * * * * * timezone=Europe/Berlin' $built cat /built
  create --name nowhere --detach --constraint node.hostname==none $built wait
  wait_for 60 grep nowhere "$dir/notifications"
  wait_for 60 has_run
  for site in wiki.internal own.example.org acme.example.org; do wait_for 60 served $site; done
  h web ca >"$external/sites.pem"
  wait_for 60 in_step
  for id in $(snapshots "$external/buckets"); do
    h volume export files --snapshot "$id" --output "$external/exports/$id"
  done
} >/dev/null
stop holder keeper
