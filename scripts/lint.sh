#!/usr/bin/env bash
# Checks JavaScript with eslint and tsc, and shell scripts with shellcheck: every file that git does not ignore, except
# those in .ci/lint/older.txt. It needs Node.js 26 and shellcheck, and installs its npm packages.
set -euo pipefail
cd "$(dirname "$0")/.."
tools=.ci/lint

command -v npm >/dev/null || { echo "lint: npm is missing: install Node.js 26 or later" >&2 && exit 1; }
command -v shellcheck >/dev/null || { echo "lint: shellcheck is missing: run scripts/tools.sh as root" >&2 && exit 1; }
for dir in $tools integration/monitoring/testdata/browser; do # the second has the types of what the tests import
  [ "$dir/node_modules" -nt "$dir/package-lock.json" ] ||
    (cd "$dir" && npm ci --engine-strict --ignore-scripts --no-audit --no-fund >/dev/null)
done

javascript=() shell=()
while IFS= read -r file; do
  [ -f "$file" ] || continue
  case $file in
  *.js | *.mjs | *.cjs) javascript+=("$file") ;;
  *.sh | *.bash) shell+=("$file") ;;
  *) if [ -x "$file" ] && head -n 1 "$file" | grep -qaE '^#!.*[/ ](ba|da)?sh\b'; then shell+=("$file"); fi ;;
  esac
done < <(git -c core.quotePath=false ls-files --cached --others --exclude-standard | grep -vxFf $tools/older.txt)

failed=0
shellcheck --external-sources "${shell[@]}" || failed=1
$tools/node_modules/.bin/eslint --config $tools/eslint.config.js --max-warnings 0 "${javascript[@]}" || failed=1

# tsc also checks the older files that new ones import. What it says about those is left out, with the indented lines
# that follow.
status=0
said=$($tools/node_modules/.bin/tsc --allowJs --checkJs --strict --noEmit --skipLibCheck --pretty false \
  --target es2025 --module preserve --moduleDetection force --lib es2025,dom,dom.iterable \
  --typeRoots $tools/node_modules/@types --types node "${javascript[@]}") || status=$?
[ $status -le 2 ] && { [ $status = 0 ] || [ -n "$said" ]; } || failed=1 # it has crashed
printf %s "$said" | awk -F '(' 'NR == FNR { older[$0]; next }
  !/^ / { shown = !($1 in older) }
  shown { print; found = 1 }
  END { exit found }' $tools/older.txt - || failed=1
exit $failed
