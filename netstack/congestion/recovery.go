package congestion

import (
	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/seqnum"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
)

// minAhead is how many packets must be on their way for recovery to pause: their acknowledgements resume it.
const minAhead = 32

// recovery fixes gVisor's SACK recovery (RFC 6675) for large windows.
//
// In a recovery gVisor goes through all unacknowledged segments three times for each acknowledgement, which takes a
// whole processor at 100 Mbit/s and 100 ms. So the recovery pauses while it has nothing to retransmit.
type recovery struct {
	on     bool // gVisor's recovery runs, or is paused
	paused bool
	resent seqnum.Value // the last byte that was retransmitted
}

// update follows gVisor's state after an acknowledgement.
func (r *recovery) update(snd *tcp.TCPSenderState, sacked []header.SACKBlock) {
	switch {
	case snd.FastRecovery.Active:
		*r = recovery{on: true, resent: snd.FastRecovery.HighRxt}
	case !r.paused || len(sacked) == 0:
		*r = recovery{resent: snd.SndUna - 1}
	}
}

// steer pauses or resumes the recovery. ahead is the number of packets behind the last one that has arrived.
func (r *recovery) steer(snd *tcp.TCPSenderState, sacked []header.SACKBlock, ahead int) {
	state := &snd.FastRecovery
	r.paused = ahead >= minAhead && len(sacked) > 0 && !r.resent.LessThan(sacked[len(sacked)-1].Start-1)
	if r.paused || !state.Active {
		// gVisor begins no recovery of its own up to Last.
		state.Last, state.RescueRxt = snd.SndNxt-1, snd.SndNxt-1
	}
	state.Active, state.HighRxt = !r.paused, r.resent
}
