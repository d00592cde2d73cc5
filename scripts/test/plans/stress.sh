# The stages of `make stress`: ROUNDS rounds of the unit stage of `make test`, beside a busy loop and a compiler. Each
# round shuffles the packages and their tests; its log has the seeds, for `go test -shuffle SEED`.
# shellcheck shell=bash disable=SC2154 # scripts/test/run.sh has the functions and variables

rounds=${ROUNDS:-15}
[[ $rounds =~ ^[1-9][0-9]*$ ]] || { echo "test: ROUNDS is $rounds, but must be a positive number" >&2 && exit 2; }
like_a_newcomer
mapfile -t units < <(unit_packages)
# shellcheck disable=SC2206 # it is a list
[ -z "${PACKAGES:-}" ] || units=($PACKAGES)

# Linking would take as long as the tests, so all rounds use the same programs. Go links each one and, instead of
# running it, hands it to a command that keeps it.
echo "test: compiling the tests"
programs=$scratch/programs
go test -vet=off -count=1 -exec "bash -c 'install -D \"\$0\" \"$programs\$PWD/unit.test\"'" "${units[@]}" \
  >/dev/null || exit
test2json=$(go tool -n test2json) || exit
module=$(go list -m) || exit

# run_package ./DIRECTORY runs a package's tests as `go test -json` would.
run_package() {
  cd "$1" || return
  "$test2json" -t -p "$module/${1#./}" "$runner" guard "$programs$PWD/unit.test" -test.v=test2json \
    -test.run=. -test.paniconexit0 -test.timeout=10m -test.short -test.parallel=8 -test.shuffle=on
}
export -f run_package
export test2json module runner programs

# shellcheck disable=SC2016 # the inner shell expands it
round() { shuf -e "${units[@]}" | xargs -n 1 -P 4 bash -c 'run_package "$0"'; }
report() { "$runner" rates "$logs"; }

# load runs a busy loop, and compiles the product again and again with an empty cache.
load() {
  while :; do :; done &
  export GOCACHE=$scratch/cache
  while go build -p 1 ./agent; do rm -rf "$GOCACHE"; done
}
set -m # the load gets its own process group
load </dev/null &
loading=$!
set +m
disown
trap 'kill -KILL -- "-$loading"; remove_scratch' EXIT

for number in $(seq -w "$rounds"); do stage "round-$number" round; done
