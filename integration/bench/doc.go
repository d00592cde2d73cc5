// Command bench compares the data plane with other programs: "make bench" runs it, as root.
//
// It makes two hosts out of network namespaces with a wire between them, starts a real node on each, and every peer
// that is installed. Then it measures them in turn, in a single run. The ratios matter, because the machine is the same
// for all.
//
//	main.go      flags, and the hidden commands that run inside namespaces
//	setup.go     what is started before the measurements
//	metrics.go   what is measured, what it is compared with, and the goals
//	run.go       the order of a run, and the machine's description
//	lines.go     the lines, and how several are measured side by side
//	matrix.go    streams and copies on all lines, direct and relayed
//	line         delay, loss and a limited rate between two hosts
//	harness      namespaces, processes, rounds, calibration
//	loads        the traffic
//	peers        the ways to compare with
//	subject      the swarm, its tasks and its memory
//	report       statistics, table, JSON, pictures
//
// It is a separate module, so that nothing else depends on what only the benchmark needs. results has the outcome of a
// run.
package main
