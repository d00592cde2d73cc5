package congestion

import (
	"slices"
	"time"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/seqnum"
)

const (
	// marksPerRound is how many samples a round trip without a queue gives.
	marksPerRound = 8
	maxMarks      = 4 * marksPerRound
)

// An ack is the state of a sender after an acknowledgement.
type ack struct {
	at tcpip.MonotonicTime
	// highest is the end of the last range that has arrived. delivered grows with each byte that has arrived, in order
	// or not.
	highest, delivered seqnum.Value
	// next is the first byte that has not been sent. Bytes up to resent that were lost have been sent again.
	next, resent seqnum.Value
}

// A sampler measures round trips and rates. gVisor's own round-trip time is smoothed over several rounds, and at least
// a millisecond.
//
// A sample lasts from an acknowledgement to the one for the first byte that was sent after it. If the sender had
// nothing to send at first, that is more than a round trip, but never less.
type sampler struct {
	delivered seqnum.Value        // at the last acknowledgement
	last      tcpip.MonotonicTime // its time
	marks     []ack               // the starts of samples, the oldest first
	round     tcpip.MonotonicTime
}

// add processes an acknowledgement. It returns the start of the newest sample that a completes, and ok is false if
// there is none. That sample ends a round if it began after the previous round had ended.
func (s *sampler) add(a ack, minRTT time.Duration) (start ack, endsRound, ok bool) {
	s.delivered, s.last = a.delivered, a.at
	n := 0
	for n < len(s.marks) && s.marks[n].next.LessThan(a.highest) {
		n++
	}
	ok = n > 0
	if ok {
		start = s.marks[n-1]
		endsRound = !start.at.Before(s.round)
		if endsRound {
			s.round = a.at
		}
		s.marks = slices.Delete(s.marks, 0, n)
	}
	if running := len(s.marks); running < maxMarks {
		nextIsDue := running == 0 || a.at.Sub(s.marks[running-1].at) >= minRTT/marksPerRound
		if nextIsDue {
			s.marks = append(s.marks, a)
		}
	}
	return start, endsRound, ok
}

// forget ends all samples without a result.
func (s *sampler) forget() { s.marks = s.marks[:0] }

// forgetResent notes that retransmissions start again at a byte.
func (s *sampler) forgetResent(from seqnum.Value) {
	for i := range s.marks {
		s.marks[i].resent = from
	}
}
