#!/usr/bin/env bash
# Runs rows of the table of tests (tools/testrunner/rows) in a fresh checkout of the last commit, as root. The results
# of all runs on that commit are in bin/test/COMMIT. See docs/contributing/tests.md.
#
#     scripts/test/rows.sh all|ci|ROW…
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# != 0 ] || { sed -n '2,5s/^# \{0,1\}//p' "$0" >&2 && exit 2; }

commit=$(git rev-parse --short=9 HEAD) || { echo "test: these tests need a clone with its history" >&2 && exit 1; }

# Some rows need the whole machine, and the end of one run would stop the Docker of another.
exec 9>>"${TMPDIR:-/tmp}/meshswarm-rows-$UID.lock"
flock --nonblock 9 || { echo "test: another run is using this machine: wait for its end" >&2 && exit 1; }

echo "test: testing the commit $commit"
[ -z "$(git --no-optional-locks status --porcelain)" ] || echo "test: your uncommitted changes are left out"

export CGO_ENABLED=0
results=$PWD/bin/test/$commit
if [ -n "${MESHSWARM_TEST_LONG:-}" ]; then
  results+=-long
else
  export RAPID_SEED=${RAPID_SEED:-1} # the properties get the same cases in every run, so a commit passes or fails
fi
unset MESHSWARM_TEST_{BINARY,ENGINE,ONCE,STRICT} DOCKER_HOST # each row has its own

checkout=$(mktemp -d "${TMPDIR:-/tmp}/meshswarm-XXXX")
trap 'rm -rf --one-file-system "$checkout"' EXIT
chmod 755 "$checkout"
git clone --quiet --shared --no-checkout "$(git rev-parse --git-common-dir)" "$checkout"
git -C "$checkout" checkout --quiet -B tested "$commit"

# Runs share what is downloaded, and the programs of releases.
mkdir -p "$results" "$checkout/bin" bin/{images,released,_systems}
ln -s "$PWD"/bin/{images,released,_systems} "$checkout/bin"
ln -s "$results" "$checkout/bin/test"

cd "$checkout"
go build -o bin/runner ./tools/testrunner
bin/runner guard bin/runner run "$results" "$@" 9>&- # the guard ends all processes that are left
