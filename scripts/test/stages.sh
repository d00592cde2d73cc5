# The functions that run a plan's stages. The caller sets logs, the directory for their results, and runner, the program
# of tools/testrunner.
# shellcheck shell=bash disable=SC2154

# current_commit prints the commit of the working tree, or nothing without git or a history.
current_commit() {
  local commit
  [ -e .git ] || return 0
  commit=$(git rev-parse --short HEAD 2>/dev/null) || return 0
  [ -z "$(git --no-optional-locks status --porcelain)" ] || commit+=.dirty
  echo "$commit"
}

# tested_commit prints what a stage has tested. If the tree has changed during the run, that may be a mix of two.
tested_commit() {
  local now
  now=$(current_commit)
  if [ "$now" = "$first_commit" ]; then echo "$now"; else echo "$first_commit..$now"; fi
}

# begin_stages comes before the first stage.
begin_stages() {
  first_commit=$(current_commit)
  trap 'report; exit 130' INT
}

# stage NAME COMMAND… runs a command, which may print the events of `go test -json`.
stage() {
  {
    "${@:2}" </dev/null 2>&1
    printf '\nstage-exit %d %s\n' $? "$(tested_commit)"
  } | "$runner" record "$logs" "$1"
}

report() { "$runner" report "$logs"; }
