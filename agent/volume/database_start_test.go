package volume

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// The first snapshot finds no database, because its tasks crash. The next one is not due for an hour.
func TestSnapshotAfterAFailedFirstStart(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{} })
	w.with(func() { w.assigned.Tasks["db"].Spec.ContainerSpec.Image = "postgres:18" })
	w.update(func(s *state.VolumeSet) {
		s.Policy = state.CopyPolicy{Copies: 1, Every: time.Hour, Keep: "1000", AutoEvery: true, WAL: state.WALAlone}
	})
	empty := w.await("a copy", func(s *state.VolumeSet) bool { return s.Copy("keeper").Snapshot != "" })

	w.postgres(func(p *fakePostgres) { p.found.Dirs = []string{"data-1"} })
	w.with(func() { w.runningSince = time.Now().Add(-startTime) })
	w.update(nil)

	w.following("keeper", empty.Copy("keeper").Snapshot)
}

func TestLacksDatabase(t *testing.T) {
	withWAL := &state.VolumeSet{Policy: state.CopyPolicy{Copies: 1, Every: time.Hour, WAL: state.WALAlone}}
	withoutWAL := &state.VolumeSet{Policy: state.CopyPolicy{Copies: 1, Every: time.Hour, WAL: state.WALOff}}

	for _, c := range []struct {
		image  string
		set    *state.VolumeSet
		header snapshot.Header
		want   bool
	}{
		{"postgres", withWAL, snapshot.Header{Size: 1 << 30}, true},
		{"postgres", withWAL, snapshot.Header{Postgres: &snapshot.Postgres{}}, false},
		{"postgres", withoutWAL, snapshot.Header{Size: 1 << 30}, false},
		{"mariadb", withWAL, snapshot.Header{}, true},
		{"mariadb", withWAL, snapshot.Header{Size: 1 << 30}, false},
	} {
		if got := lacksDatabase(c.header, c.set, c.image); got != c.want {
			t.Errorf("lacksDatabase(%+v, WAL %q, %q) = %t, want %t", c.header, c.set.Policy.WAL, c.image, got, c.want)
		}
	}
}
