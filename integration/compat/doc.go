// Package compat tests that the scripts of a release keep working. It runs one scenario of everyday commands twice:
// with the command and the nodes of the last release, and with today's. Package compattest then compares the exit
// codes, the data on each stream, the JSON fields, the columns and the entries in the audit log.
//
// The scenario is testdata/everyday.txtar, which explains its format. A change that users gain from is listed in
// testdata/accepted.txt, with its upgrade step.
//
// The tests need the program of scripts/release/build-last.sh and the images of `make images`. Each node runs its
// built-in engine.
package compat
