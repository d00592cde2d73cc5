// Package congestion decides how much a TCP connection of a node's gVisor stack may have in flight.
//
// gVisor's Reno and CUBIC treat every loss as congestion, so a link that loses one packet in a thousand stays nearly
// empty. This control tells the two apart, as TCP Westwood does: after a loss, the window is what the link was measured
// to hold, which is no less than before if there was no queue. control.go has the rules, sampler.go the measurements,
// recovery.go the help for gVisor's retransmissions.
//
// gVisor has no interface for congestion control. endpoint.go reaches the sender's state through unexported fields, and
// changes it after each received segment, on gVisor's goroutine and under the endpoint's lock. Sending, timers and
// retransmissions stay gVisor's. The tests fail if a new version has renamed a field. Unacknowledged, AnnounceWindow
// and Muted use the same fields for other connections.
//
// The package starts no goroutines. netstack's TestLineIsFilled runs it in real stacks.
package congestion
