# A part of record.sh, which has the functions and variables. It leaves the stopped node "builtin", whose
# containers still run, the access files of its users in $dir/out, and in $dir/builtin.jsonl what its engine has said.
# integration/released checks what is made here.
# shellcheck shell=bash

b() { on builtin "$@"; }
d() { docker --host "unix://${dir:?}/builtin.sock" "$@"; }
add_user() { b access add --port 12378 --expiry 87600h --output "$dir/out/builtin.$1.access" "$@"; }
small=released/small:1 layered=released/layered:1

up builtin 127.0.0.64 --no-swarm --runtime builtin
init builtin

# An imported image with one layer.
mkdir -p "$dir"/{small/data,upper,layered}
gcc -static -nostdlib -ffreestanding -fno-stack-protector -Os -s -o "$dir/small/small" \
  integration/released/testdata/small/small.c
echo -n lower >"$dir/small/layer"
echo -n hidden >"$dir/small/hidden"
echo -n "from the image" >"$dir/small/data/first"
tar -C "$dir/small" -cf "$dir/layered/lower.tar" .
d import --change 'ENTRYPOINT ["/small"]' --change 'LABEL made=imported' - $small <"$dir/layered/lower.tar" >/dev/null
d tag $small released/small:latest

# A loaded image with the same layer, and a compressed one that replaces a file and removes another.
echo -n upper >"$dir/upper/layer"
touch "$dir/upper/.wh.hidden"
tar -C "$dir/upper" -cf "$dir/layered/upper.tar" .
(
  cd "$dir/layered" || exit
  printf '{"architecture":"amd64","os":"linux","config":{"Entrypoint":["/small"],"Env":["COLOR=blue"]},
    "rootfs":{"type":"layers","diff_ids":["sha256:%s","sha256:%s"]}}' \
    "$(sha256sum lower.tar | cut -d' ' -f1)" "$(sha256sum upper.tar | cut -d' ' -f1)" >config.json
  gzip -n upper.tar
  echo '[{"Config":"config.json","RepoTags":["'$layered'"],"Layers":["lower.tar","upper.tar.gz"]}]' >manifest.json
  tar -c ./* | d load >/dev/null
)

{
  d volume create --label kept=yes notes
  d run --rm --network none --volume notes:/notes $small write /notes/note "from a container"
  d run --name ended --network none --label state=ended $small write /own "in its own layer"
  ! d run --name failed --network none $layered cat /hidden || die "the second layer has not removed a file"
  d create --name created --network none --volume notes:/notes:ro --memory 64m $small cat /notes/note
  d run --detach --name running --network none --stop-signal KILL --volume /data $layered wait
  d run --detach --name restarting --network none --stop-signal KILL --restart always $small wait

  b network create inner
  echo -n "a secret" | b secret create password -
  b service create --quiet --no-resolve-image --name keeper --restart-delay 1s --stop-signal KILL --network inner \
    --secret password --mount type=volume,source=kept,target=/data $layered wait
  d exec "$(d ps --quiet --filter name=keeper)" /small write /data/second "from a task"

  add_user ada --role admin
  add_user bob --role viewer --logs
  add_user eve --role admin
  b access rm eve
  echo 'by = ada' | "${meshswarm:?}" --host "$dir/out/builtin.ada.access" config create remote -
  ! b service rm missing 2>/dev/null || die "a missing service was removed"
} >/dev/null

echo '{"Kind":"folder","Object":"'"${nodes:?}/builtin"'"}' >"$dir/builtin.jsonl"
"${released:?}" engine "$dir/builtin.sock" >>"$dir/builtin.jsonl"
stop builtin
