package congestion

import (
	"testing"

	"gvisor.dev/gvisor/pkg/tcpip/header"
	"gvisor.dev/gvisor/pkg/tcpip/transport/tcp"
)

// A recovery runs only while a hole is not retransmitted, or too few acknowledgements are to come. It continues where
// it has paused, whatever gVisor has noted meanwhile.
func TestRecoveryPauses(t *testing.T) {
	snd := &tcp.TCPSenderState{SndUna: 1000, SndNxt: 900000}
	snd.FastRecovery = tcp.TCPFastRecoveryState{Active: true, HighRxt: 1999}
	one := []header.SACKBlock{{Start: 2000, End: 9000}}
	two := append(one, header.SACKBlock{Start: 10000, End: 20000})
	var r recovery
	for _, step := range []struct {
		name   string
		sacked []header.SACKBlock
		ahead  int
		active bool
	}{
		{"the hole is retransmitted", one, minAhead, false},
		{"little is on its way", one, minAhead - 1, true},
		{"more was sent", one, minAhead, false},
		{"a second hole", two, minAhead, true},
	} {
		r.update(snd, step.sacked)
		r.steer(snd, step.sacked, step.ahead)
		got := snd.FastRecovery
		if !r.on || got.Active != step.active || got.HighRxt != 1999 || got.Last != snd.SndNxt-1 {
			t.Errorf("%s: %+v, want active %t", step.name, got, step.active)
		}
		if !got.Active {
			snd.FastRecovery.HighRxt = snd.SndUna - 1 // as gVisor does at a duplicate acknowledgement
		}
	}
	snd.FastRecovery.Active = false
	r.update(snd, nil)
	if r.on {
		t.Error("the recovery goes on without a hole")
	}
}
