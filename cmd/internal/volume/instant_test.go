package volume

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

var berlinNoon = time.Date(2026, 5, 1, 12, 0, 0, 0, time.FixedZone("CEST", 2*3600))

func TestPastTime(t *testing.T) {
	for text, want := range map[string]string{
		"10m":                         "09:50:00",
		"yesterday 14:30":             "12:30:00",
		"2026-05-01 09:30:05.123 UTC": "09:30:05.123",
		"2026-05-01 11:30:05 UTC":     "in the future",
		"14:30":                       "in the future",
		"-10m":                        "in the future",
		"soon":                        `--time: "soon" is not a time`,
	} {
		at, err := pastTime(text, berlinNoon)
		got := at.UTC().Format("15:04:05.999999")
		if (err != nil && !strings.Contains(err.Error(), want)) || (err == nil && got != want) {
			t.Errorf("%s: %s (%v), want %s", text, got, err, want)
		}
	}
}

func TestLatest(t *testing.T) {
	minute := func(n int) time.Time { return berlinNoon.Add(time.Duration(n) * time.Minute) }
	// reach has the minute that the WAL of each node reaches.
	taken := func(id string, epoch uint64, at int, reach map[string]int) api.Snapshot {
		s := api.Snapshot{
			ID: id, Epoch: epoch, Time: minute(at),
			Nodes: []string{"a", "b"}, Reach: map[string]snapshot.WALPoint{},
		}
		for node, n := range reach {
			s.Reach[node] = snapshot.WALPoint{Index: int64(n), Time: minute(n)}
		}
		return s
	}
	stopped := func(id string, at int, files byte) api.Snapshot {
		s := taken(id, 1, at, nil)
		s.Postgres, s.Root = &snapshot.Postgres{}, []snapshot.Hash{{files}}
		return s
	}
	for name, c := range map[string]struct {
		list  []api.Snapshot
		until time.Time
		want  string
	}{
		"without WAL": {[]api.Snapshot{taken("new", 1, 5, nil), taken("old", 1, 1, nil)}, time.Time{}, "new [a b]"},
		"the shortest replay": {[]api.Snapshot{
			taken("new", 1, 5, map[string]int{"a": 8, "b": 9}), taken("old", 1, 1, map[string]int{"b": 9}),
		}, time.Time{}, "new [b]"},
		"an older snapshot with more WAL": {[]api.Snapshot{
			taken("new", 1, 5, nil), taken("old", 1, 1, map[string]int{"a": 9}),
		}, time.Time{}, "old [a]"},
		"not a former holder's": {[]api.Snapshot{
			taken("new", 2, 5, nil), taken("old", 1, 1, map[string]int{"a": 9}),
		}, time.Time{}, "new [a b]"},
		"before a failover": {[]api.Snapshot{
			taken("new", 2, 5, nil), taken("old", 1, 1, map[string]int{"a": 4}),
		}, minute(4), "old [a]"},
		"in a gap":  {[]api.Snapshot{taken("old", 1, 1, map[string]int{"a": 2})}, minute(4), "no WAL for"},
		"unchanged": {[]api.Snapshot{stopped("new", 9, 1), stopped("old", 1, 1)}, minute(4), "old [a b]"},
		"changed":   {[]api.Snapshot{stopped("new", 9, 2), stopped("old", 1, 1)}, minute(4), "no WAL for"},
		"no WAL":    {[]api.Snapshot{taken("old", 1, 1, nil)}, minute(4), "use --snapshot old"},
		"too early": {[]api.Snapshot{taken("old", 1, 1, nil)}, minute(0), "the oldest is"},
	} {
		s, err := latest(c.list, c.until)
		s, _ = furthest(s)
		got := fmt.Sprint(s.ID, " ", s.Nodes)
		if (err == nil && got != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %s (%v), want %s", name, got, err, c.want)
		}
	}
}

func TestOffSiteMayHaveTime(t *testing.T) {
	hour := func(n int) time.Time { return berlinNoon.Add(time.Duration(n) * time.Hour) }
	c := state.VolumeCopy{Snapshot: "s", Taken: hour(4), WAL: hour(6), GapFrom: hour(1), GapTo: hour(3)}
	for n, want := range map[int]bool{0: true, 2: false, 5: true, 7: false} {
		if got := mayHave(c, hour(n)); got != want {
			t.Errorf("hour %d: %t", n, got)
		}
	}
}

func TestPrintSpans(t *testing.T) {
	at := func(ms int) time.Time { return time.Date(2026, 5, 1, 12, 0, 0, ms*1e6, time.Local) }
	h := snapshot.Header{Set: "s", Volumes: []snapshot.Volume{{Name: "pg"}}}
	c := catalog{snapshots: []api.Snapshot{{Header: h}, {Header: h}}, spans: map[string][]snapshot.Span{"s": {
		{From: at(500), To: at(5500), Run: "a", Broken: true}, {From: at(6100), To: at(6900), Run: "b"},
		{From: at(7000), To: at(9000)},
	}}}
	var got strings.Builder
	c.printSpans(&got)
	if want := `
--time can restore pg to any second of:
  2026-05-01 12:00:01 to 2026-05-01 12:00:05 (the WAL after that is missing or damaged)
  2026-05-01 12:00:07 to 2026-05-01 12:00:09 (unchanged)
`; got.String() != want {
		t.Errorf("got %s", &got)
	}
}

// After `volume rm` and a new volume of that name, the refusal offers each one together with its WAL.
func TestChoicesIncludeWAL(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 5, 1, 12, minute, 0, 0, time.Local) }
	taken := func(id, set string, minute int) api.Snapshot {
		return api.Snapshot{ID: id, Set: set, Time: at(minute), Nodes: []string{"a"}}
	}
	c := catalog{snapshots: []api.Snapshot{taken("new", "2", 30), taken("old", "1", 5), taken("older", "1", 1)}}
	c.snapshots[1].Reach = map[string]snapshot.WALPoint{"a": {Index: 9, Time: at(20)}}
	lines := strings.Split(c.choices(), "\n  ")
	if len(lines) != 3 || !strings.HasPrefix(lines[1], "--snapshot new  (") ||
		!strings.HasPrefix(lines[2], "--snapshot old --time "+timeAfter(at(20))) {
		t.Errorf("the choices are %q", lines)
	}
}
