#!/usr/bin/env bash
# Builds the last release, or another commit, from this repository's history, and prints the program's path. Tests with
# both versions need it.
#
#     scripts/release/build-last.sh [COMMIT]
set -euo pipefail
cd "$(dirname "$0")/../.."

releases=internal/testing/releasedtest/releases.txt
commit=${1:-$(awk '/^[^#]/ { last = $1 } END { print last }' $releases)}
dir=$PWD/bin/released/$commit

# The program calls itself by the release's number, or by the commit if that is no release.
version=$(awk -v commit="$commit" '$1 == commit { print $2 }' $releases)
version=${version:-$commit}

if [ ! -x "$dir/meshswarm" ] || [ "$(cat "$dir/VERSION" 2>/dev/null)" != "$version" ]; then
  git cat-file -e "$commit^{commit}" 2>/dev/null || {
    echo "build-last: this checkout has no commit $commit: fetch the history (git fetch --unshallow)" >&2
    exit 1
  }

  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  git archive "$commit" | tar -x -C "$work"
  make --no-print-directory -C "$work" build VERSION="$version" >&2

  # A copy, if that is another file system: nobody may see half of it.
  mkdir -p "$dir"
  mv "$work/bin/meshswarm" "$dir/meshswarm.$$"
  mv "$dir/meshswarm.$$" "$dir/meshswarm"
  echo "$version" >"$dir/VERSION"
fi
echo "$dir/meshswarm"
