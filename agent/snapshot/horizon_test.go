package snapshot

import (
	"slices"
	"testing"
	"time"
)

// The holder's clock is wrong for some snapshots, and then right again. It also restarts each time, so that it
// remembers nothing.
func TestWALOutlastsClockJump(t *testing.T) {
	for name, jump := range map[string]time.Duration{"ahead": 2400 * time.Hour, "behind": -2400 * time.Hour} {
		dir := t.TempDir()
		p := newPostgres(t, OpenDir(dir, "set"))
		work := func(hours int) {
			p.holder = OpenDir(dir, "set")
			p.start.Run, p.start.Index = NewRun(), 0
			for range hours {
				p.snapshot(1, p.start)
				p.after(time.Hour, 100)
				check(t, p.holder.Prune(t.Context(), Retention{Keep: Keep{Last: 1, Daily: 7}, Epoch: 1, Now: p.now}))
			}
		}

		work(10)
		p.now = p.now.Add(jump)
		work(3)
		p.now = p.now.Add(-jump)
		work(3)

		headers, err := p.holder.Snapshots(t.Context())
		check(t, err)
		spans, err := Spans(t.Context(), p.holder, headers)
		check(t, err)
		if !slices.ContainsFunc(spans, func(s Span) bool { return spansText([]Span{s}) == "0-600" }) {
			t.Errorf("the clock was %s: the spans are %q, want the first ten hours among them", name, spansText(spans))
		}
	}
}
