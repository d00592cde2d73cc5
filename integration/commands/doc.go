// Package commands tests the command line with real nodes: stacks, secret drivers, and what users do wrong.
//
// BenchmarkCommands (bench_*_test.go) measures everyday commands from a laptop over a slow link, beside the last
// release and the tools that they replace. It needs root. docs/reference/measurements.md has the method and the
// results.
//
//	make bench-commands
//	make bench-commands ONLY='edit|path' BENCH=-short
//
// To add a measurement, write a function that returns its rows, and list it in BenchmarkCommands. It checks that each
// command has done its job, and removes what it has deployed.
package commands
