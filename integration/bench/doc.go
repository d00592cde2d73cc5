// Command bench compares the data plane with other programs: "make bench" runs it, as root.
//
// It makes two hosts out of network namespaces with a wire between them, starts a real node on each, and every peer
// that is installed. Then it measures them in turn, in a single run. The ratios matter, because the machine is the same
// for all.
//
// Start with metrics.go, which says what is measured, what it is compared with, and the goals. The subpackages:
//
//	line     delay, loss and a limited rate between two hosts
//	harness  namespaces, processes, rounds, calibration
//	loads    the traffic
//	peers    the programs to compare with
//	subject  the swarm, its tasks and its memory
//	report   statistics, table, JSON, charts
//
// Flags go into BENCH. -list names the rows, and -only measures those that match a regular expression. -before measures
// another binary in turn with this one, which shows whether a change makes anything slower:
//
//	make bench BENCH=-list
//	make bench BENCH='-only RE -before PATH'
//
// It is a separate module, so that the product and its tests do not depend on CoreDNS and the other programs that only
// the benchmark needs. The directory results has the outcome of a run.
package main
