#!/usr/bin/env bash
# Compares the exported Go API of the working tree with every release. It fails on an incompatible change and on a new
# name, unless broken.txt or added.txt in internal/house/testdata/apidiff excuses it. With OLD_COMMIT it lists all
# incompatible changes since that commit instead. It needs the git history.
#
#     scripts/apidiff.sh [OLD_COMMIT [NEW_COMMIT]]
set -euo pipefail
cd "$(dirname "$0")/.."

tool=$PWD/internal/house/testdata/apidiff # its go.mod pins the version of apidiff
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

if [ $# -gt 0 ]; then
  unpack "$1" "$work/old"
  new=$PWD
  if [ $# -gt 1 ]; then
    new=$work/new
    unpack "$2" "$new"
  fi
  go -C "$tool" run . compare "$work/old" "$new"
  echo "apidiff: the Go API is compatible with $1"
  exit
fi

releases=()
while read -r commit version _; do
  unpack "$commit" "$work/$version"
  releases+=("$version=$work/$version")
done < <(grep '^[^#]' integration/releasedtest/releases.txt)
go -C "$tool" test . >&2 # the checks themselves must be able to fail
go -C "$tool" run . check "$tool" "$PWD" "${releases[@]}"
echo "apidiff: the Go API has no unlisted differences from ${releases[*]%%=*}"
