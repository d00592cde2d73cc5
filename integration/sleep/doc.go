// Package sleep tests stacks that sleep, with real nodes and clients. `make bench-sleep` measures them.
//
// The decisions and their races are tested on a virtual clock, in package swarmtest.
package sleep
