package volume

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// withStore gives the set an off-site store, and returns a function that lists the IDs there.
func (w *testSwarm) withStore(change func(*state.CopyPolicy)) (list func() []string) {
	file := testKey + "directory=" + w.t.TempDir()
	w.with(func() { w.offSite = file })
	w.update(func(s *state.VolumeSet) {
		s.Policy.OffSite, s.OffSiteSecret = "store", "id"
		change(&s.Policy)
	})
	return func() (ids []string) {
		o, _ := snapshot.ParseOffSite([]byte(file))
		headers, err := o.Open("s").Snapshots(w.t.Context())
		if err != nil {
			w.t.Error(err)
		}
		for _, h := range headers {
			ids = append(ids, h.ID)
		}
		return ids
	}
}

func (w *testSwarm) copiedOffSite() state.VolumeCopy {
	w.t.Helper()
	since := time.Now()
	s := w.await("a backup", func(s *state.VolumeSet) bool { return s.Copy(state.OffSite).Taken.After(since) })
	return s.Copy(state.OffSite)
}

// request asks for a snapshot, and returns the answer.
func (w *testSwarm) request() state.SnapshotAnswer {
	w.t.Helper()
	w.update(func(s *state.VolumeSet) {
		s.Requests = []state.SnapshotRequest{{ID: state.NewID(), Reason: "asked"}}
	})
	return w.await("the answer", func(s *state.VolumeSet) bool { return !s.Requests[0].Pending() }).
		Requests[0].SnapshotAnswer
}

func (w *testSwarm) endWriter() {
	w.changeWriter(func(t *state.AssignedTask) { t.Task.Status.State = swarm.TaskStateShutdown })
}

func TestUnchangedVolumeIsNotSentOffSite(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Users = []state.VolumeUser{{Service: "db"}} })
	d := w.disks["self"]
	d.with(func() { d.still = true })
	w.copied()
	list := w.withStore(func(p *state.CopyPolicy) { p.OffSiteKeep = "1000" })
	first := w.copiedOffSite().Snapshot
	w.endWriter()
	w.await("all writes off-site", func(s *state.VolumeSet) bool { return s.HasFinal(state.OffSite) })
	if c := w.copiedOffSite(); c.Snapshot != first || c.SameAs == "" || len(list()) != 1 {
		t.Errorf("the store has %v, and counts as %+v", list(), c)
	}
	d.with(func() { d.still = false })
	polltest.Until(t, "its own retention", func() bool { return len(list()) > 4 })
}

func TestOffSiteHasItsOwnInterval(t *testing.T) {
	w := newTestSwarm(t, nil)
	list := w.withStore(func(p *state.CopyPolicy) { p.OffSiteEvery, p.OffSiteKeep = time.Hour, "1000" })
	w.await("the first copy", func(s *state.VolumeSet) bool { return s.Copy(state.OffSite).Snapshot != "" })
	w.copied()
	w.copied()
	if len(list()) != 1 {
		t.Errorf("within one interval, the store got %v", list())
	}
	asked := w.request().Snapshot
	polltest.Until(t, "the requested snapshot off-site", func() bool { return slices.Contains(list(), asked) })
	w.endWriter()
	w.await("the final snapshot off-site", func(s *state.VolumeSet) bool { return s.HasFinal(state.OffSite) })
}

func TestRequestedSnapshotIsKept(t *testing.T) {
	w := newTestSwarm(t, nil)
	list := w.withStore(func(*state.CopyPolicy) {})
	w.copiedOffSite()
	asked, later := w.request().Snapshot, w.copied().Snapshot
	everywhere := func(id string) string {
		return fmt.Sprint(w.has("self", id), w.has("keeper", id), slices.Contains(list(), id))
	}
	polltest.Until(t, "the retention", func() bool {
		return everywhere(later) == "false false false" && everywhere(asked) == "true true true"
	})
	w.update(func(s *state.VolumeSet) { s.Dropped = []string{asked} })
	polltest.Until(t, "its removal", func() bool { return everywhere(asked) == "false false false" })

	d := w.disks["self"]
	d.with(func() { d.fail = syscall.EIO })
	if a := w.request(); a.Snapshot != "" || !strings.Contains(a.Err, "input/output") {
		t.Errorf("without a snapshot, the answer is %+v", a)
	}
}

func TestFirstSnapshotWaitsForTheTasks(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{} })
	w.with(func() { w.starting = 3 })
	began := time.Now()
	w.update(func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{Copies: 1, Every: time.Hour} })
	s := w.await("the first copy", func(s *state.VolumeSet) bool { return s.Copy("keeper").Snapshot != "" })
	if s.Copy("keeper").Taken.Before(began.Add(2 * lookEvery)) {
		t.Error("it was taken while the task was starting")
	}
}

func TestFullHolderGivesUpWhatOthersHave(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	old := w.copied().Snapshot
	w.copied()
	d := w.disks["self"]
	d.with(func() { d.fail = syscall.ENOSPC })
	polltest.Until(t, "room on the holder", func() bool { return !w.has("self", old) })
	d.with(func() { d.fail = nil })
	w.copied()
	w.copied()
	if w.has("self", old) || !w.has("keeper", old) {
		t.Errorf("the holder has it again: %t; the keeper has it: %t", w.has("self", old), w.has("keeper", old))
	}
}

func TestRestoreInPlace(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	d, old := w.disks["self"], w.copied().Snapshot
	phase := func(change, id string, p state.ChangePhase) *state.HolderChange {
		w.update(func(s *state.VolumeSet) {
			s.Change = &state.HolderChange{
				ID: change, Kind: state.ChangeRestore, From: "self", To: "self", Phase: p, Snapshot: id,
			}
		})
		return w.await(change, func(s *state.VolumeSet) bool { return s.Change.Done || s.Change.Err != "" }).Change
	}
	steps := func() (done string) { d.with(func() { done = fmt.Sprint(d.settled, len(d.sealed)) }); return done }
	if c := phase("unknown", "0123456789ab", state.PhaseCopying); c.Err != "there is no such snapshot" {
		t.Errorf("an unknown snapshot: %+v", c)
	}
	d.with(func() { d.fail = syscall.EIO })
	if c := phase("unsaved", old, state.PhaseFinishing); c.Err == "" || steps() != "[] 0" {
		t.Errorf("although the present files cannot be saved: %+v, %s", c, steps())
	}
	d.with(func() { d.fail = nil })
	for _, p := range []state.ChangePhase{state.PhaseCopying, state.PhaseFinishing} {
		if c := phase("good", old, p); c.Err != "" {
			t.Fatalf("%+v", c)
		}
	}
	headers, _ := w.snapshots("self", "self")
	if h := headers[0]; !h.Kept || h.Reason != "before the restore of "+old || steps() != "[remove] 1" {
		t.Errorf("the newest snapshot is %+v, and the disk has done %s", h, steps())
	}
}

// endsAtCommit is the context of a job that is stopped just as it has committed a snapshot.
type endsAtCommit struct {
	context.Context
	wal   *walState
	began time.Time
}

func (c endsAtCommit) Err() error {
	c.wal.mu.Lock()
	defer c.wal.mu.Unlock()
	if c.wal.taken.After(c.began) {
		return context.Canceled
	}
	return c.Context.Err()
}

// A new policy replaces the job that takes the snapshots, but not those that send them.
func TestSnapshotOfStoppedJobWakesSenders(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy = state.CopyPolicy{} })
	held := newSet(w.nodes["self"], "s") // no job runs on it
	held.dir = t.TempDir()
	v, _ := held.view()
	held.tell(v, func(r *state.VolumeSetReport) { r.Status = &state.HolderStatus{} })
	_, stored, err := held.newest(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	if err := held.takeNext(endsAtCommit{t.Context(), held.wal, time.Now()}, v); err != nil {
		t.Fatal(err)
	}
	select {
	case <-stored:
	default:
		t.Error("the senders still wait for a snapshot")
	}
}
