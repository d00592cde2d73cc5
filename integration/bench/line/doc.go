// Package line is a long-distance line between two network namespaces, for kernels without netem: a TUN device at each
// end, and a queue for each direction in this process.
//
// A packet waits in a tail-drop queue of one bandwidth-delay product, is sent at the line's rate, and arrives half a
// round trip later, unless it is lost. Losses are independent, and the same seeds are used in every run. The rate
// counts whole IP packets, so TCP with an MTU of 1,500 carries at most 96.5 % of it.
//
// A line has one goroutine, that of Run. Its other methods may be called meanwhile.
package line
