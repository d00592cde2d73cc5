// Package harness has what every measurement needs: network namespaces with processes in them (Bed), the order in which
// ways are measured (Trial), and the performance of the machine itself (Calibrate).
//
// Nothing remains afterwards: Close ends the processes that the bed has started, and removes its namespaces. A Bed must
// be used by one goroutine, except for Command and Output. Lines that run side by side have a bed each.
package harness
