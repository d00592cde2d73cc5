#!/bin/sh
# Runs a command again and again, and prints a result each time.
trap exit TERM
while sleep 1; do
  if out=$("$@" 2>&1); then echo ok; else echo "failed: $out"; fi
done
