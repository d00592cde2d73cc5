#!/usr/bin/env bash
# Builds a released version from this repository's history, for tests with both versions, and prints the program's path.
#
#     scripts/released.sh [COMMIT]
set -euo pipefail
cd "$(dirname "$0")/.."

commit=${1:-ff8506e}
program=$PWD/bin/released/$commit/meshswarm
if [ ! -x "$program" ]; then
  git cat-file -e "$commit^{commit}" 2>/dev/null || {
    echo "released: this checkout has no commit $commit: fetch the history (git fetch --unshallow)" >&2
    exit 1
  }
  source=$(mktemp -d)
  trap 'rm -rf "$source"' EXIT
  git archive "$commit" | tar -x -C "$source"
  (cd "$source" && make --no-print-directory build VERSION="$commit" >&2)
  mkdir -p "$(dirname "$program")"
  mv "$source/bin/meshswarm" "$program.$$" # a copy, if that is another file system: nobody may see half of it
  mv "$program.$$" "$program"
fi
echo "$program"
