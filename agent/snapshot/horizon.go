package snapshot

import (
	"slices"
	"time"
)

// A wall clock can jump, also while its node is off, and nothing on the node tells a wrong time from a long pause. So
// nothing is deleted for its age by the clock alone: time counts only as far as a repository's own objects show that it
// has passed.

// unwitnessed is what a gap between those objects counts if it is longer than their writer leaves.
const unwitnessed = time.Hour

// horizon returns the time before which an object has a given age. witnesses are the times of objects that are written
// at least once in maxGap. Without a longer gap, the result is that age before now, and it is never later.
func horizon(witnesses []time.Time, maxGap time.Duration, now time.Time, age time.Duration) time.Time {
	for _, t := range slices.Backward(slices.SortedFunc(slices.Values(witnesses), time.Time.Compare)) {
		gap := now.Sub(t)
		switch {
		case gap <= 0:
			continue
		case gap > maxGap:
			gap = unwitnessed
		case gap >= age:
			return now.Add(-age)
		}

		now = t
		age -= gap
		if age <= 0 {
			return now
		}
	}
	return now.Add(-age)
}

// walHorizon is horizon for a set with WAL, whose holder begins an object about once in walObjectAge.
func (r Retention) walHorizon(headers []Header, m walMap, age time.Duration) time.Time {
	var witnesses []time.Time
	for _, h := range headers {
		witnesses = append(witnesses, h.Time)
	}
	for _, objects := range m.objects {
		for _, o := range objects {
			witnesses = append(witnesses, time.Unix(0, o.nanos))
		}
	}

	return horizon(witnesses, 2*walObjectAge, r.Now, age)
}

// isBefore reports whether the snapshot at a position of a list, which has the newest first, was taken before a time.
// Whatever its own time says, it was not if it follows one that is dated between that time and now.
func (r Retention) isBefore(headers []Header, i int, t time.Time) bool {
	isRecent := func(h Header) bool { return !h.Time.Before(t) && !h.Time.After(r.Now) }
	return headers[i].Time.Before(t) && !slices.ContainsFunc(headers[i+1:], isRecent)
}
