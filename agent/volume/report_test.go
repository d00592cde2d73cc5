package volume

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// publicParts returns one of a set's texts with a question mark for each part that is not public.
func publicParts(s *state.VolumeSet, text string) (public string) {
	for part, mark := range s.Reasons.Of(text).Parts() {
		if mark != reason.MarkPublic {
			part = "?"
		}
		public += part
	}
	return public
}

func TestOwnErrorIsPublic(t *testing.T) {
	w := newTestSwarm(t, nil)
	d := w.disks["self"]
	d.with(func() { d.fail = disk.ErrBudget })
	s := w.await("the error", func(s *state.VolumeSet) bool { return s.Status.OverBudget })
	if got := publicParts(s, s.Status.Err); got != "the pause does not fit its budget" {
		t.Errorf("%q is public of %q", got, s.Status.Err)
	}
}

func TestFileNameIsPrivate(t *testing.T) {
	w := withPostgres(t, state.WALAlone, func(p *fakePostgres) { p.found.Other = "data-1/upload" })
	s := w.await("the reason", func(s *state.VolumeSet) bool { return strings.Contains(s.Status.NoWAL, "upload") })
	if got := publicParts(s, s.Status.NoWAL); !strings.HasPrefix(got, "the volume has other files, such as ?, which") {
		t.Errorf("%q is public of %q", got, s.Status.NoWAL)
	}
}

func TestOnlyRoutineReportsWait(t *testing.T) {
	type report = state.VolumeSetReport
	last := func() report {
		return report{
			Status: &state.HolderStatus{}, Answers: []state.SnapshotAnswer{{ID: "q", Snapshot: "asked"}},
			Copies: []state.VolumeCopy{{Node: "self", Snapshot: "a"}, {Node: "keeper"}},
		}
	}
	for name, c := range map[string]struct {
		change func(*report)
		waits  bool
	}{
		"a newer snapshot":     {func(r *report) { r.Copies[0].Snapshot, r.Status.Stored = "b", 1 }, true},
		"a requested snapshot": {func(r *report) { r.Copies[0].Snapshot = "asked" }, false},
		"a final snapshot":     {func(r *report) { r.Status.Final = "a" }, false},
		"a place's first copy": {func(r *report) { r.Copies[1].Snapshot = "a" }, false},
		"a copy that fails":    {func(r *report) { r.Copies[0].Err = "full" }, false},
		"a fence":              {func(r *report) { r.Status.Fenced = true }, false},
	} {
		next := last()
		c.change(&next)
		if got := isRoutine(last(), next); got != c.waits {
			t.Errorf("%s waits: %v", name, got)
		}
	}
}
