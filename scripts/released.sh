#!/usr/bin/env bash
# Builds a released version from this repository's history, for tests with both versions, and prints the program's path.
# Without a commit it does so for each release, the oldest first, or with MESHSWARM_TEST_ONCE=1 only for the last one.
#
#     scripts/released.sh [COMMIT]
set -euo pipefail
cd "$(dirname "$0")/.."

releases=integration/releasedtest/releases.txt

# build COMMIT. The program calls itself by the release's number, or by the commit if that is no release.
build() {
  local commit=$1 folder=$PWD/bin/released/$1 version
  version=$(awk -v commit="$commit" '$1 == commit { print $2 }' $releases)
  version=${version:-$commit}
  if [ ! -x "$folder/meshswarm" ] || [ "$(cat "$folder/VERSION" 2>/dev/null)" != "$version" ]; then
    git cat-file -e "$commit^{commit}" 2>/dev/null || {
      echo "released: this checkout has no commit $commit: fetch the history (git fetch --unshallow)" >&2
      exit 1
    }
    mkdir -p "$work/$commit" "$folder"
    git archive "$commit" | tar -x -C "$work/$commit"
    make --no-print-directory -C "$work/$commit" build VERSION="$version" >&2
    # A copy, if that is another file system: nobody may see half of it.
    mv "$work/$commit/bin/meshswarm" "$folder/meshswarm.$$"
    mv "$folder/meshswarm.$$" "$folder/meshswarm"
    echo "$version" >"$folder/VERSION"
  fi
  echo "$folder/meshswarm"
}

selected=$(awk '/^[^#]/ { print $1 }' $releases)
[ -z "${MESHSWARM_TEST_ONCE:-}" ] || selected=$(tail -n 1 <<<"$selected")

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
for commit in ${1:-$selected}; do build "$commit"; done
