package volume

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// The snapshots outlive all nodes that have taken or got them. One that is damaged holds up nothing.
func TestHistoryFollowsTheSet(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	for range 3 {
		w.copied()
	}
	history, err := w.snapshots("keeper", "keeper")
	if err != nil {
		t.Fatal(err)
	}
	damaged := history[1]
	w.damage("self", damaged)
	w.damage("keeper", damaged)
	w.update(func(s *state.VolumeSet) {
		s.Holder, s.Epoch, s.Keepers, s.Retired = "other", 2, []string{"manager"}, []string{"self", "keeper"}
	})
	w.await("the end of the old nodes", func(s *state.VolumeSet) bool { return len(s.Retired) == 0 })
	for _, h := range history {
		if h.ID != damaged.ID && !(w.has("other", h.ID) && w.has("manager", h.ID)) {
			t.Errorf("snapshot %s is lost", h.ID)
		}
	}
}

// A keeper that is chosen again has no copy, whatever the holder had sent it before.
func TestKeeperIsChosenAgain(t *testing.T) {
	w := newTestSwarm(t, nil)
	w.copied()
	w.update(func(s *state.VolumeSet) { s.Keepers, s.Copies, s.Retired = nil, nil, []string{"keeper"} })
	w.await("the deletion", func(s *state.VolumeSet) bool { return len(s.Retired) == 0 })
	d := w.disks["self"]
	d.with(func() { d.fail = errors.New("a new report") })
	w.await("the report", func(s *state.VolumeSet) bool { return s.Status.Err != "" })
	n := w.nodes["self"]
	n.mu.Lock()
	s := n.sets["s"]
	n.mu.Unlock()
	polltest.Until(t, "a report without the keeper", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return !slices.ContainsFunc(s.report.Copies, func(c state.VolumeCopy) bool { return c.Node == "keeper" })
	})
	// The disk still fails, so the holder has to send a snapshot from before the keeper was retired.
	w.update(func(s *state.VolumeSet) { s.Keepers = []string{"keeper"} })
	again := w.await("the copy", func(s *state.VolumeSet) bool { return s.Copy("keeper").Snapshot != "" })
	if id := again.Copy("keeper").Snapshot; !w.has("keeper", id) {
		t.Errorf("the keeper lacks snapshot %s, which the holder reports there", id)
	}
}

func TestFaults(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	w.copied()
	fault := func(node, text string) {
		t.Helper()
		w.await(node+": "+text, func(s *state.VolumeSet) bool {
			return slices.ContainsFunc(s.Faults,
				func(f state.NodeFault) bool { return f.Node == node && strings.Contains(f.Err, text) })
		})
	}
	none := func() {
		t.Helper()
		w.await("no fault", func(s *state.VolumeSet) bool { return len(s.Faults) == 0 })
	}

	headers, err := w.snapshots("keeper", "keeper")
	if err != nil {
		t.Fatal(err)
	}
	w.copied()
	w.damage("keeper", headers[0])
	fault("keeper", "cannot maintain its snapshots")
	w.update(func(s *state.VolumeSet) { s.Policy.Keep = "2" })
	none()

	w.with(func() { w.save = errors.New("disk full") })
	w.update(func(s *state.VolumeSet) { s.Terms, s.Policy.Failover = 8, time.Minute })
	fault("self", "disk full")
	w.with(func() {
		w.save = nil
		if w.set.Obeyed.Wait != 0 {
			t.Error("the holder obeys terms that a restart would forget")
		}
	})
	w.await("the terms", func(s *state.VolumeSet) bool { return s.Obeyed.Wait != 0 })
	none()

	d := w.disks["keeper"]
	d.with(func() { d.missing = errors.New("no such volume") })
	w.update(func(s *state.VolumeSet) { s.Holder, s.Epoch, s.Arriving, s.Keepers = "keeper", 2, true, nil })
	fault("keeper", "no such volume")
	w.with(func() {
		if !w.set.Arriving {
			t.Error("tasks may start on a holder without the volumes")
		}
	})
	d.with(func() { d.missing = nil })
	w.await("the arrival", func(s *state.VolumeSet) bool { return !s.Arriving })
	none()
}

// A keeper goes on asking for the image until it has it.
func TestImageOnTheKeeper(t *testing.T) {
	w := newTestSwarm(t, nil)
	asked := func() (n int) { w.with(func() { n = w.prefetches }); return n }
	w.with(func() { w.prefetch = errors.New("no node has it yet") })
	w.update(func(s *state.VolumeSet) { s.Users, s.Policy.Failover = []state.VolumeUser{{Image: "db"}}, time.Minute })
	polltest.Until(t, "a second attempt", func() bool { return asked() > 1 })
}
