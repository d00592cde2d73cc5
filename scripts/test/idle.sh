#!/usr/bin/env bash
# Runs a command on the processor time that nothing else wants, so that a compiler beside the tests does not delay them.
# The command gets a session of its own: with autogroups, the kernel shares the time among sessions before it looks at
# a process's priority (sched(7)). To end it with its children, signal its process group.
#
#     scripts/test/idle.sh COMMAND [ARG…]
set -euo pipefail
[ $# != 0 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
exec setsid --wait sh -c '[ ! -e /proc/self/autogroup ] || echo 19 >/proc/self/autogroup
  exec ionice --ignore --class idle chrt --idle 0 "$@"' sh "$@"
