package gcpolicy

import "runtime/metrics"

// Headroom returns by how many bytes the process may grow before its next collection, without keeping anything more.
func Headroom() int64 {
	samples := []metrics.Sample{
		{Name: "/gc/heap/goal:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"}, // not returned to the system yet
	}
	metrics.Read(samples)

	goal, has := samples[0].Value.Uint64(), samples[1].Value.Uint64()+samples[2].Value.Uint64()
	return int64(min(goal-min(goal, has), has)) // the goal is huge with GOGC=off
}
