package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

func init() {
	walEvery, walOffSiteEvery, walSnapshotGap, walLate = 5*time.Millisecond, 20*time.Millisecond, 0, time.Second
}

// fakePostgres is the database in a fakeDisk, whose lock guards it.
type fakePostgres struct {
	found   snapshot.Postgres
	unread  []byte
	lsn     uint64
	records int
	// restarted ends the run. unsound is why none can begin.
	restarted bool
	unsound   error
	readers   int
}

type fakeWALReader struct {
	*fakeDisk
	begun bool
}

func (d *fakeDisk) OpenWAL(context.Context, []string) (WALReader, error) {
	d.with(func() { d.postgres.readers++ })
	return &fakeWALReader{fakeDisk: d}, nil
}

func (r *fakeWALReader) Close() { r.with(func() { r.postgres.readers-- }) }

func (r *fakeWALReader) Read(_ context.Context, dirs []string) (b disk.WALBatch, err error) {
	r.with(func() {
		p := &r.postgres
		b.Start = &snapshot.WALStart{Dir: dirs[0], Timeline: 1, SegmentSize: 1 << 20}
		b.Begins, r.begun, p.restarted = !r.begun || p.restarted, true, false
		err = p.unsound
		if !b.Begins {
			b.LSN, b.Data, b.Records = p.lsn, p.unread, p.records
			p.lsn, p.unread, p.records = p.lsn+uint64(len(p.unread)), nil, 0
		}
	})
	return b, err
}

// withPostgres returns a swarm whose holder has a database, and takes a snapshot each 20 ms unless the WAL covers it.
func withPostgres(t *testing.T, mode state.WALMode, change func(*fakePostgres)) *testSwarm {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{} })
	w.postgres(func(p *fakePostgres) {
		p.found.Dirs = []string{"data-1"}
		change(p)
	})
	w.update(func(s *state.VolumeSet) {
		s.Policy = state.CopyPolicy{Copies: 1, Every: 20 * time.Millisecond, Keep: "1000", AutoEvery: true, WAL: mode}
	})
	return w
}

func (w *testSwarm) postgres(f func(*fakePostgres)) {
	d := w.disks["self"]
	d.with(func() { f(&d.postgres) })
}

// following waits until a place follows the WAL from another snapshot than the given one, and returns its snapshot.
func (w *testSwarm) following(place, not string) string {
	w.t.Helper()
	return w.await("WAL for "+place, func(s *state.VolumeSet) bool {
		return s.Copy(place).Following && s.Copy(place).Snapshot != not && s.Status.WAL == "data-1"
	}).Copy(place).Snapshot
}

// commit writes WAL, and waits until a repository has it.
func (w *testSwarm) commit(text string, in snapshot.Source) (reach snapshot.WALPoint) {
	w.t.Helper()
	var since time.Time
	w.postgres(func(p *fakePostgres) { p.unread, since = []byte(text), time.Now() })
	polltest.Until(w.t, "the WAL "+text, func() bool {
		headers, _ := in.Snapshots(w.t.Context())
		points, _ := snapshot.Reaches(w.t.Context(), in, headers, time.Time{})
		reach = points[headers[0].ID]
		return reach.Time.After(since)
	})
	return reach
}

func (w *testSwarm) repository(node string) snapshot.Source {
	src, err := w.nodes[node].Source(node, "s")
	if err != nil {
		w.t.Fatal(err)
	}
	return src
}

func TestWALReplacesSnapshots(t *testing.T) {
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	first := w.following("keeper", "")
	w.withStore(func(p *state.CopyPolicy) { p.OffSiteEvery = time.Hour })
	w.following(state.OffSite, "")
	store, _ := snapshot.ParseOffSite([]byte(w.offSite))
	for range 5 { // each batch for the store takes an interval of the snapshots
		w.commit("a commit", store.Open("s"))
		w.commit("another", w.repository("keeper"))
	}
	if now := w.following("keeper", ""); now != first {
		t.Errorf("snapshot %s has followed %s", now, first)
	}

	w.update(func(s *state.VolumeSet) { s.Policy.Every, s.Policy.AutoEvery = time.Hour, false })
	w.postgres(func(p *fakePostgres) { p.restarted = true })
	second := w.following("keeper", first)
	w.commit("after the restart", w.repository("keeper"))
	w.following(state.OffSite, first)
	w.postgres(func(p *fakePostgres) { p.unread, p.records = []byte("a burst"), maxReplayRecords+1 })
	w.following("keeper", second)

	w.endWriter()
	w.await("the end of the WAL", func(s *state.VolumeSet) bool {
		return s.HasFinal("keeper") && !s.Copy("keeper").Following && s.Status.WAL == ""
	})
	polltest.Until(t, "the end of the copier", func() (ended bool) {
		w.postgres(func(p *fakePostgres) { ended = p.readers == 0 })
		return ended
	})
}

// The clock was ahead, and has been corrected. The run would go on with the wrong time.
func TestCorrectedClockBeginsRun(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{} })
	n := w.nodes["self"]
	f := &walFollower{v: &state.VolumeSet{ID: "s"}}
	defer f.close()
	polltest.Until(t, "the node's set", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		f.set = n.sets["s"]
		return f.set != nil
	})

	read := func() walRun {
		if _, err := f.read(t.Context(), []string{"data-1"}); err != nil {
			t.Fatal(err)
		}
		return f.run
	}

	first := read()
	f.run.read = f.run.read.AddDate(0, 0, 100)
	if next := read(); next.Run == first.Run || next.read.After(time.Now()) {
		t.Errorf("run %s was followed by %s, read at %v, want a new run with the right time", first.Run, next.Run,
			next.read)
	}
}

func TestSnapshotsGoOnWithoutWAL(t *testing.T) {
	for name, c := range map[string]struct {
		mode   state.WALMode
		change func(*fakePostgres)
		why    string
	}{
		"unsound":     {state.WALAlone, func(p *fakePostgres) { p.unsound = errors.New("a standby") }, "a standby"},
		"other files": {state.WALAlone, func(p *fakePostgres) { p.found.Other = "data-1/upload" }, "data-1/upload"},
		"no database": {state.WALOn, func(p *fakePostgres) { p.found.Dirs = nil }, "no data directory"},

		"other files, with the label": {state.WALOn, func(p *fakePostgres) { p.found.Other = "data-1/upload" }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := withPostgres(t, c.mode, c.change)
			w.await("the reason", func(s *state.VolumeSet) bool {
				return strings.Contains(s.Status.NoWAL, c.why) && s.Copy("keeper").Following == (c.why == "")
			})
			w.copied()
			w.copied()
		})
	}
}

func TestKeeperRefusesWAL(t *testing.T) {
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	w.following("keeper", "")
	w.commit("stored", w.repository("keeper"))
	dir := filepath.Join(w.nodes["keeper"].cfg.Dir, "s", repoDir, "wal")
	if err := errors.Join(os.Rename(dir, dir+".away"), os.Symlink("wal", dir)); err != nil {
		t.Fatal(err)
	}
	w.commit("refused", w.repository("self"))
	w.await("the fault", func(s *state.VolumeSet) bool {
		return !s.Copy("keeper").Following && strings.Contains(fmt.Sprint(s.Faults), "cannot send the WAL to keeper")
	})
	w.copied()
	w.copied()
}

// A failover replays the WAL as far as it is whole, and its age counts for max-age.
func TestFailoverWithWAL(t *testing.T) {
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	id := w.following("keeper", "")
	whole := w.commit("whole", w.repository("keeper"))
	w.commit("torn", w.repository("keeper"))
	w.update(func(s *state.VolumeSet) { s.Holder = "absent" })
	files, _ := filepath.Glob(filepath.Join(w.nodes["keeper"].cfg.Dir, "s", repoDir, "wal", "*"))
	data, err := os.ReadFile(files[0])
	if err := errors.Join(err, os.Truncate(files[0], int64(strings.Index(string(data), "torn")))); err != nil {
		t.Fatal(err)
	}
	w.update(func(s *state.VolumeSet) {
		s.Change = &state.HolderChange{ID: "c", Kind: state.ChangeFailover, Phase: state.PhaseRestoring,
			From: "absent", To: "keeper", NotBefore: whole.Time}
	})
	c := w.await("the failover", func(s *state.VolumeSet) bool { return s.Change.Err != "" || s.Change.Done }).Change
	var restored string
	w.disks["keeper"].with(func() { restored = w.disks["keeper"].restored })
	if c.Snapshot != id || c.Taken.Before(whole.Time) || !strings.Contains(restored, "whole") {
		t.Errorf("%+v has restored %.100q, want snapshot %s until %v", c, restored, id, whole.Time)
	}
}

func TestSnapshotForNewRun(t *testing.T) {
	w, v := newWALState(), &state.VolumeSet{Status: state.HolderStatus{Pause: time.Second}}
	w.looked = true
	for start := range 5 {
		w.run = walRun{Run: snapshot.NewRun()}
		want := start <= pausesAhead
		if got := w.needsSnapshot(v); got != want {
			t.Errorf("start %d gets a snapshot at once: %t", start, got)
		}
		w.noteAttempt(w.run, v.Status.Pause)
		w.base = w.run
		w.run.bytes = maxReplayBytes + 1
		if w.needsSnapshot(v) {
			t.Error("a long replay does not wait for the end of the rest")
		}
	}
}

func TestVolumesBesideTheDatabase(t *testing.T) {
	for name, c := range map[string]struct {
		passive, empty    []string
		follows, replaces bool
	}{
		"uploads":                       {nil, nil, false, false},
		"an init script":                {[]string{"other"}, nil, true, true},
		"a socket":                      {nil, []string{"other"}, true, false},
		"an unused database and a file": {[]string{"data"}, nil, false, false},
	} {
		v := &state.VolumeSet{ID: "s", Volumes: []string{"data", "other"}, Passive: c.passive}
		v.Policy = state.CopyPolicy{AutoEvery: true, WAL: state.WALAlone}
		n := &Node{assigned: state.Assignments{VolumeSets: map[string]state.VolumeSet{"s": *v}}}
		f := &walFollower{set: &set{n: n, id: "s", wal: newWALState()}, v: v}
		f.wal.postgres = &snapshot.Postgres{Dirs: []string{"data/18"}, Empty: c.empty}
		f.wal.run.Run, f.wal.base.Run, f.wal.taken = "run", "run", time.Now()
		dirs, why := f.directories()
		if (len(dirs) > 0) != c.follows || (why == nil) != c.follows || f.wal.replacesSnapshot(v) != c.replaces {
			t.Errorf("%s: follows %v (%v), replaces snapshots: %t", name, dirs, why, f.wal.replacesSnapshot(v))
		}
	}
}

// The cost of a disaster counts from the last upload as soon as one fails, and not only when the store is late.
func TestFailedUploadEndsFollowing(t *testing.T) {
	usual := walOffSiteEvery
	walOffSiteEvery = walLate * 3 / 2 // so that the fault comes before the store is late
	t.Cleanup(func() { walOffSiteEvery = usual })
	w := withPostgres(t, state.WALAlone, func(*fakePostgres) {})
	w.following("keeper", "")
	w.withStore(func(p *state.CopyPolicy) { p.OffSiteEvery = time.Hour })
	w.following(state.OffSite, "")
	offSite, _ := snapshot.ParseOffSite([]byte(w.offSite))
	w.commit("sent", offSite.Open("s"))
	if err := snapshottest.BeginOutage(offSite.String()); err != nil {
		t.Fatal(err)
	}
	w.commit("unsent", w.repository("self"))
	s := w.await("the fault", func(s *state.VolumeSet) bool {
		return strings.Contains(fmt.Sprint(s.Faults), "cannot send the WAL to outside")
	})
	if c := s.Copy(state.OffSite); c.Following {
		t.Errorf("the store counts as up to date: %+v", c)
	}
}
