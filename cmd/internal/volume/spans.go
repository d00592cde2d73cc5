package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// findSpans sets the spans of a store's sets. The nodes send theirs with their snapshots.
func (c *catalog) findSpans(ctx context.Context) error {
	c.spans = map[string][]snapshot.Span{}
	seen := map[string]bool{}
	for _, s := range c.snapshots { // a set may have two repositories
		if seen[s.ID] || (s.Postgres == nil && s.WAL == nil) {
			continue
		}
		src, err := c.store.Find(ctx, &s.Header)
		if err != nil {
			return err
		}
		headers, err := src.Snapshots(ctx)
		if err != nil {
			return err
		}
		spans, err := snapshot.Spans(ctx, src, headers)
		if err != nil {
			return err
		}
		for _, h := range headers {
			seen[h.ID] = true
		}
		c.spans[s.Set] = snapshot.JoinSpans(append(c.spans[s.Set], spans...))
	}
	return nil
}

// spanOf returns the span in which a snapshot lies, or the zero Span.
func (c *catalog) spanOf(s api.Snapshot) snapshot.Span {
	for _, span := range c.spans[s.Set] {
		if span.Run == s.Run() && !s.Time.Before(span.From) && !s.Time.After(span.To) {
			return span
		}
	}
	return snapshot.Span{}
}

// spanText names the whole seconds of a span, which --time accepts.
func spanText(s snapshot.Span) string {
	from := s.From.Add(time.Second - 1).Truncate(time.Second)
	if s.To.Before(from) {
		return ""
	}
	return from.Local().Format(time.DateTime) + " to " + s.To.Local().Format(time.DateTime)
}

// printSpans tells users which times --time accepts.
func (c *catalog) printSpans(w io.Writer) {
	done := map[string]bool{}
	isTooShort := func(s snapshot.Span) bool { return spanText(s) == "" }
	for _, s := range c.snapshots {
		spans := slices.DeleteFunc(slices.Clone(c.spans[s.Set]), isTooShort)
		if done[s.Set] || len(spans) == 0 {
			continue
		}
		done[s.Set] = true
		fmt.Fprintf(w, "\n--time can restore %s to any second of:\n", output.OneLine((&snapshotRow{s: s}).Volumes()))
		for _, span := range spans {
			note := ""
			if span.Run == "" {
				note = " (unchanged)"
			} else if span.Broken {
				note = " (the WAL after that is missing or damaged)"
			}
			fmt.Fprintf(w, "  %s%s\n", spanText(span), note)
		}
	}
}

// choices returns a line for each set, with the flags that choose its latest state, or its last one before --time.
func (c *catalog) choices() (lines string) {
	bySet := map[string][]api.Snapshot{}
	for _, s := range c.snapshots {
		bySet[s.Set] = append(bySet[s.Set], s)
	}
	var states []api.Snapshot
	for _, list := range bySet {
		if s, err := latest(list, c.until); err == nil {
			states = append(states, s)
		}
	}
	slices.SortFunc(states, func(a, b api.Snapshot) int { return instantOf(b).Compare(instantOf(a)) })
	for _, s := range states {
		flags := "--snapshot " + s.ID
		if _, point := furthest(s); point.Index > 0 {
			flags += " --time " + cmp.Or(c.until, secondAfter(point.Time)).Local().Format(time.RFC3339Nano)
		}
		lines += fmt.Sprintf("\n  %s  (%s as of %s)", flags, (&snapshotRow{s: s}).Size(),
			instantOf(s).Local().Format(zonedTime))
	}
	return lines
}

// warnOfWAL says that a snapshot of a store is restored without the WAL that continues it.
func (c *catalog) warnOfWAL(ctx context.Context, w io.Writer, s api.Snapshot) error {
	with := &catalog{snapshots: []api.Snapshot{s}, store: c.store}
	if err := with.findWAL(ctx, time.Time{}); err != nil {
		return err
	}
	if _, point := furthest(with.snapshots[0]); point.Index > 0 {
		fmt.Fprintf(w, "WARNING: this leaves out the WAL of snapshot %s, which has the commits until %s. To include "+
			"them, add --time %s\n", s.ID, point.Time.Local().Format(zonedTime), timeAfter(point.Time))
	}
	return nil
}
