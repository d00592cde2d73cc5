package stats

import (
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

const (
	// past is how far a history reaches.
	past = 6 * time.Hour
	// rowBudget is how many rows all histories have together, 52 bytes each. Each history's share is between minRows
	// and maxRows.
	rowBudget        = 300_000
	minRows, maxRows = 16, 720
	// maxPadding is how many rows stand for a time in which a service was dormant.
	maxPadding = 60
)

// The columns of a row. All but the restarts are averaged when rows are merged.
const (
	colCPU = iota
	colMemory
	colDiskRead
	colDiskWrite
	colBytesIn
	colBytesOut
	colConnections
	colRefusals
	colRetransmissions
	colRTT
	colRestarts
	columns
)

// row is one round, or several that were merged.
type row struct {
	time   uint32 // of the last of them, in seconds since 1970
	rounds uint32
	values [columns]float32
}

func newRow(at time.Time, u api.Usage, restarts uint64) row {
	return row{time: uint32(at.Unix()), rounds: 1, values: [columns]float32{
		float32(u.CPU), float32(u.Memory), float32(u.DiskRead), float32(u.DiskWrite), float32(u.BytesIn),
		float32(u.BytesOut), float32(u.Connections), float32(u.Refusals), float32(u.Retransmissions), float32(u.RTT),
		float32(restarts),
	}}
}

func (r *row) merge(later row) {
	weight := float32(later.rounds) / float32(r.rounds+later.rounds)
	for i := range colRestarts {
		r.values[i] += (later.values[i] - r.values[i]) * weight
	}
	r.values[colRestarts] += later.values[colRestarts]
	r.time, r.rounds = later.time, r.rounds+later.rounds
}

// history has rows in the order of their times.
type history []row

// rowLimit returns how many rows each of so many histories may have.
func rowLimit(histories int) int { return min(max(rowBudget/max(histories, 1), minRows), maxRows) }

// add appends a row, and drops or merges old ones. The result's capacity never exceeds limit.
func (h history) add(r row, limit int) history {
	for len(h) > 0 && h[len(h)-1].time >= r.time { // the clock was set back
		h = h[:len(h)-1]
	}
	for len(h) > 0 && r.time-h[0].time > uint32(past.Seconds()) {
		h = h[:copy(h, h[1:])]
	}
	if len(h) >= limit {
		h = h.thin(limit)
	}
	if len(h) == cap(h) || cap(h) > limit {
		h = append(make(history, 0, min(2*len(h)+1, limit)), h...)
	}
	return append(h, r)
}

// end returns the time of the last row, or the zero Time.
func (h history) end() time.Time {
	if len(h) == 0 {
		return time.Time{}
	}
	return time.Unix(int64(h[len(h)-1].time), 0)
}

// pad appends evenly spaced rows of zeros. The last is at the time to, and none is before from.
func (h history) pad(from, to time.Time, limit int) history {
	span := min(to.Sub(from), past)
	if span < 0 {
		return h
	}

	steps := min(span/minInterval, maxPadding-1)
	for left := steps; left >= 0; left-- {
		at := to.Add(-span * left / max(steps, 1))
		h = h.add(newRow(at, api.Usage{}, 0), limit)
	}
	return h
}

// thin keeps the newest quarter of limit as it is, and merges the older rows into about half of limit.
func (h history) thin(limit int) history {
	step, old := uint32(past.Seconds())/uint32(limit/2)+1, len(h)-limit/4
	out := h[:1]
	for _, r := range h[1:old] {
		if last := &out[len(out)-1]; last.time/step == r.time/step {
			last.merge(r)
		} else {
			out = append(out, r)
		}
	}
	return append(out, h[old:]...)
}

func (h history) columns() api.History {
	column := func(i int) []float32 {
		out := make([]float32, len(h))
		for j := range h {
			out[j] = h[j].values[i]
		}
		return out
	}
	times := make([]int64, len(h))
	for j := range h {
		times[j] = int64(h[j].time)
	}
	return api.History{
		Times: times, CPU: column(colCPU), Memory: column(colMemory), DiskRead: column(colDiskRead),
		DiskWrite: column(colDiskWrite), BytesIn: column(colBytesIn), BytesOut: column(colBytesOut),
		Connections: column(colConnections), Refusals: column(colRefusals),
		Retransmissions: column(colRetransmissions), RTT: column(colRTT), Restarts: column(colRestarts),
	}
}
