package snapshot

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// DefaultKeep is the retention of a service that states none.
const DefaultKeep = "last=5,hourly=6,daily=7"

// Keep says which snapshots are retained: the Last ones, and the first of each of the latest hours, days, weeks and
// months (in UTC) that have one. The newest is always retained, and so are the last one of each former holder and
// unscheduled ones, which have a Reason. Snapshots that only repeat the files of another use up none of the numbers.
type Keep struct{ Last, Hourly, Daily, Weekly, Monthly int }

// ParseKeep reads a list such as DefaultKeep, for which the empty text stands. A plain number N means last=N.
func ParseKeep(text string) (Keep, error) {
	var k Keep
	counts := map[string]*int{"last": &k.Last, "hourly": &k.Hourly, "daily": &k.Daily, "weekly": &k.Weekly,
		"monthly": &k.Monthly}
	for part := range strings.SplitSeq(cmp.Or(text, DefaultKeep), ",") {
		name, value, found := strings.Cut(strings.TrimSpace(part), "=")
		if !found {
			name, value = "last", name
		}
		n, err := strconv.Atoi(value)
		isUnsetRule := counts[name] != nil && *counts[name] == 0
		isValidCount := err == nil && n >= 1 && n <= 1000
		if !isUnsetRule || !isValidCount {
			return Keep{}, fmt.Errorf("%q is not a retention: give last, hourly, daily, weekly or monthly once each, "+
				"with a number from 1 to 1000, as in %s", text, DefaultKeep)
		}
		*counts[name] = n
	}
	return k, nil
}

// formerEpochs limits how many former holders' last snapshots are retained: off-site, each takes a whole copy's space.
const formerEpochs = 8

// withReason limits how many snapshots are retained for their Reason, besides those that are Kept.
const withReason = 5

// retained returns the IDs of the headers that k retains. headers must be sorted, the newest first.
func (k Keep) retained(headers []Header, now time.Time) map[string]bool {
	ids := map[string]bool{}
	for _, h := range headers[:min(len(headers), max(k.Last, 1))] {
		ids[h.ID] = true
	}
	for i, states := 0, 0; i < len(headers) && states < k.Last; i++ {
		if i == 0 || !headers[i].repeats(&headers[i-1]) {
			ids[headers[i].ID] = true
			states++
		}
	}
	// A former holder's last snapshot may have writes that its successor never got.
	for i, former := 1, 0; i < len(headers) && former < formerEpochs; i++ {
		if headers[i].Epoch != headers[i-1].Epoch {
			ids[headers[i].ID] = true
			former++
		}
	}
	automatic := map[bool]int{} // those after hooks must not displace those to which a user would go back
	for _, h := range headers {
		isAfter := h.Why().Code == reason.AfterHooks
		if h.Reason != "" && !h.Kept {
			automatic[isAfter]++
		}
		isRecentWithReason := h.Reason != "" && automatic[isAfter] <= withReason
		if h.Kept || isRecentWithReason {
			ids[h.ID] = true
		}
	}
	const day = 24 * time.Hour
	for _, rule := range []struct {
		count  int
		period func(time.Time) int64
	}{
		{k.Hourly, func(t time.Time) int64 { return t.Truncate(time.Hour).Unix() }},
		{k.Daily, func(t time.Time) int64 { return t.Truncate(day).Unix() }},
		{k.Weekly, func(t time.Time) int64 { return t.Truncate(7 * day).Unix() }}, // the zero time is a Monday
		{k.Monthly, func(t time.Time) int64 { return int64(t.Year())*12 + int64(t.Month()) }},
	} {
		first := map[int64]*Header{}
		for i, h := range headers {
			first[rule.period(h.Time.UTC())] = &headers[i]
		}
		periods := slices.CompactFunc(slices.Sorted(maps.Keys(first)),
			func(a, b int64) bool { return first[a].repeats(first[b]) })
		// Periods in the future do not use up the count. Up to as many of them are retained in addition, because it may
		// be this node's clock that is wrong.
		future, _ := slices.BinarySearch(periods, rule.period(now.UTC())+1)
		for _, period := range periods[max(0, future-rule.count):future] {
			ids[first[period].ID] = true
		}
		for _, period := range periods[max(future, len(periods)-rule.count):] {
			ids[first[period].ID] = true
		}
	}
	return ids
}

// Wants returns the older snapshots that a repository should fetch from another: those that it lacks and would retain.
// They displace none of its own but the oldest, so the other side cannot replace its history. All lists have the newest
// first.
func (r Retention) Wants(own, offered []Header) (wanted []Header) {
	if len(own) == 0 {
		return nil
	}
	offered = slices.DeleteFunc(slices.Clone(offered), func(h Header) bool {
		return NewestFirst(h, own[0]) < 0 || slices.Contains(r.Dropped, h.ID) ||
			slices.ContainsFunc(own, func(o Header) bool { return o.ID == h.ID })
	})
	retainedWith := func(more ...Header) map[string]bool {
		return r.Keep.retained(slices.SortedFunc(slices.Values(slices.Concat(own, more)), NewestFirst), r.Now)
	}
	before, withAll := retainedWith(), retainedWith(offered...)
	all := slices.SortedFunc(slices.Values(slices.Concat(own, offered)), NewestFirst)
	maps.Copy(withAll, r.forSpans(all, walMap{}, r.Now.Add(-r.Keep.promise())))
	displaces := func(h Header) bool {
		after := retainedWith(append(slices.Clone(wanted), h)...)
		return slices.ContainsFunc(own[:len(own)-1], func(o Header) bool { return before[o.ID] && !after[o.ID] })
	}
	for _, h := range offered {
		if slices.Contains(r.Spared, h.ID) || (withAll[h.ID] && !displaces(h)) {
			wanted = append(wanted, h)
		}
	}
	return wanted
}
