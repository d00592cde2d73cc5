#!/usr/bin/env bash
# Lists the incompatible changes of the exported Go API, and fails if there are any. By default it compares the last
# release with the working tree. It needs the git history; the go.mod of the tool pins the version of apidiff.
#
#     scripts/apidiff.sh [OLD_COMMIT [NEW_COMMIT]]
set -euo pipefail
cd "$(dirname "$0")/.."

tool=internal/house/testdata/apidiff
old=${1:-$(awk '/^[^#]/ { last = $1 } END { print last }' integration/releasedtest/releases.txt)}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# unpack COMMIT DIRECTORY
unpack() {
  git cat-file -e "$1^{commit}" 2>/dev/null || {
    echo "apidiff: this checkout has no commit $1: fetch the history (git fetch --unshallow)" >&2
    exit 1
  }
  mkdir "$2"
  git archive "$1" | tar -x -C "$2"
}

unpack "$old" "$work/old"
new=$PWD
if [ $# -gt 1 ]; then
  new=$work/new
  unpack "$2" "$new"
fi
go -C $tool test . >&2 # the check itself must be able to fail
go -C $tool run . "$work/old" "$new"
echo "apidiff: the Go API is compatible with $old"
