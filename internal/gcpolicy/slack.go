package gcpolicy

import "runtime/metrics"

// slackShare says how much a trim has to promise: one part in slackShare of the live heap.
const slackShare = 8

// Slack is the part of the heap that is neither live nor returned to the system. A trim takes time in proportion to
// the live heap, so an idle process repeats it only if the slack has grown since the last one. The zero value is ready.
type Slack struct {
	// left is what the last trim could not return, because it lies between live objects.
	left int64
}

// TrimIfGrown calls trim, which has to collect the garbage and return the free pages, if that is worth it.
func (s *Slack) TrimIfGrown(trim func()) {
	if slack, live := readHeap(); slack-s.left < live/slackShare {
		return
	}

	trim()
	s.left, _ = readHeap()
}

func readHeap() (slack, live int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(samples)

	live = int64(samples[0].Value.Uint64())
	var held int64
	for _, s := range samples[1:] {
		held += int64(s.Value.Uint64())
	}
	return held - live, live
}
