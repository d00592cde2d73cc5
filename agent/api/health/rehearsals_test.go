package health

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestRehearsalProblems(t *testing.T) {
	const week = 7 * 24 * time.Hour
	now := time.Now()
	for name, c := range map[string]struct {
		v        state.Verification
		severity string
		want     string
	}{
		"never":       {},
		"by hand":     {v: state.Verification{Last: now.Add(-9 * week)}},
		"under way":   {v: state.Verification{Every: week, Due: now.Add(-time.Hour)}},
		"always slow": {v: state.Verification{Every: week, Due: now.Add(-9 * time.Hour), Took: 8 * time.Hour}},
		"overdue":     {state.Verification{Every: week, Due: now.Add(-9 * time.Hour)}, Warning, "is 9h0m0s late"},
		"failed":      {state.Verification{Err: "volume a: lost", Remedy: "upload"}, Warning, "volume a: lost; upload"},
		"only read":   {state.Verification{Unstarted: "memory is short"}, Info, "memory is short"},
	} {
		got := rehearsalProblems(c.v, now)
		if c.want == "" && len(got) == 0 {
			continue
		}
		if c.want == "" || len(got) != 1 || got[0].Severity != c.severity || !strings.Contains(got[0].Text, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}
