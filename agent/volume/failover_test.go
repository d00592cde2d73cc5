package volume

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
)

// lostHolder returns a swarm whose keeper has the snapshots, newest first, of which the newest is damaged.
func lostHolder(t *testing.T) (*testSwarm, []snapshot.Header) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	w.copied()
	w.copied()
	// A snapshot that is on its way would still arrive after the holder is lost.
	d := w.disks["self"]
	d.with(func() { d.fail = errors.New("no more snapshots") })
	w.await("the last snapshot", func(s *state.VolumeSet) bool { return s.Status.Err != "" })
	polltest.Until(t, "all snapshots on the keeper", func() bool {
		taken, _ := w.snapshots("self", "self")
		kept, _ := w.snapshots("keeper", "keeper")
		return len(taken) > 0 && len(kept) == len(taken)
	})
	w.update(func(s *state.VolumeSet) { s.Holder = "absent" })
	headers, err := w.snapshots("keeper", "keeper")
	if err != nil {
		t.Fatal(err)
	}
	w.damage("keeper", headers[0])
	return w, headers
}

func TestFailoverFromAnOlderSnapshot(t *testing.T) {
	w, headers := lostHolder(t)
	failOver := func(id string, notBefore time.Time) {
		w.update(func(s *state.VolumeSet) {
			s.Change = &state.HolderChange{ID: id, Kind: state.ChangeFailover, Phase: state.PhaseRestoring,
				From: "absent", To: "keeper", NotBefore: notBefore}
		})
	}
	failOver("too old", headers[0].Time)
	c := w.await("the refusal", func(s *state.VolumeSet) bool { return s.Change.Err != "" || s.Change.Done }).Change
	if !strings.Contains(c.Err, "damaged") || !strings.Contains(c.Err, state.LabelVolumeMaxAge) {
		t.Fatalf("beyond the limit: %+v", c)
	}

	w.with(func() { w.left = 10 * time.Millisecond })
	failOver("new enough", headers[1].Time)
	polltest.Until(t, "the restore", func() bool { return len(w.disks["keeper"].Sealed()) == 1 })
	w.with(func() {
		w.left = 0
		if w.set.Change.Done {
			t.Error("done before the leader's promise has run out")
		}
	})
	c = w.await("the failover", func(s *state.VolumeSet) bool { return s.Change.Err != "" || s.Change.Done }).Change
	if c.Snapshot != headers[1].ID {
		t.Errorf("%+v, want snapshot %s", c, headers[1].ID)
	}
	w.await("what the restore has lost", func(s *state.VolumeSet) bool {
		return strings.Contains(fmt.Sprint(s.Faults), "no owners")
	})
}

const testKey = "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\n"

// aheadOf returns a swarm whose holder has sent its last snapshot to a place, but not to the keeper.
func aheadOf(t *testing.T, place string) (w *testSwarm, last, kept string) {
	return aheadIn(t, place, testKey+"directory="+t.TempDir())
}

// aheadIn is aheadOf with the file that describes the off-site store.
func aheadIn(t *testing.T, place, store string) (w *testSwarm, last, kept string) {
	w = newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
	w.with(func() { w.offSite = store })
	w.copied()
	// A node that is no keeper gets no more snapshots, and deletes none.
	w.update(func(s *state.VolumeSet) {
		s.Keepers = []string{"absent"}
		if place == state.OffSite {
			s.Policy.OffSite, s.OffSiteSecret = "store", "id"
		} else if place != "self" {
			s.Keepers = append(s.Keepers, place)
		}
	})
	w.await("a failed copy", func(s *state.VolumeSet) bool { return s.Copy("absent").Err != "" })
	if err := w.nodes["self"].Flush(t.Context()); err == nil {
		t.Fatal("a keeper that does not exist has got the final snapshot")
	}
	s := w.await("the last snapshot", func(s *state.VolumeSet) bool { return s.HasFinal(place) })
	own, err := snapshot.OpenDir(w.nodes["keeper"].cfg.Dir+"/s/"+repoDir, "s").Snapshots(t.Context())
	if err != nil || own[0].ID == s.Status.Final {
		t.Fatalf("the keeper has %v (%v), and the last snapshot is %s", own, err, s.Status.Final)
	}
	return w, s.Status.Final, own[0].ID
}

// failOver lets the keeper take over from a holder, and returns the outcome.
func (w *testSwarm) failOver(holder string) *state.HolderChange {
	w.t.Helper()
	w.update(func(s *state.VolumeSet) {
		s.Holder, s.Keepers = holder, append(s.Keepers, "keeper")
		s.Change = &state.HolderChange{ID: "c", Kind: state.ChangeFailover, Phase: state.PhaseRestoring,
			From: holder, To: "keeper", Source: "keeper"}
	})
	return w.await("the failover", func(s *state.VolumeSet) bool { return s.Change.Err != "" || s.Change.Done }).Change
}

func TestFailoverUsesTheNewestSnapshotAnywhere(t *testing.T) {
	for place, holder := range map[string]string{state.OffSite: "lost", "other": "lost", "self": "self"} {
		t.Run(place, func(t *testing.T) {
			w, last, _ := aheadOf(t, place)
			if c := w.failOver(holder); c.Snapshot != last {
				t.Errorf("%+v, want snapshot %s", c, last)
			}
		})
	}
}

func TestFailoverWithoutTheStore(t *testing.T) {
	defer func(d time.Duration) { searchTime = d }(searchTime)
	searchTime = 2 * time.Second
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	w, _, kept := aheadOf(t, state.OffSite)
	w.with(func() {
		w.offSite = fmt.Sprintf("%sendpoint=http://%s\nbucket=b\naccess-key-id=a\nsecret-access-key=s", testKey,
			silent.Addr())
	})
	if c := w.failOver("lost"); c.Snapshot != kept {
		t.Errorf("%+v, want the keeper's snapshot %s", c, kept)
	}
}

// A node that has just started waits for the promises of its earlier process only if it is a keeper.
func TestFailoverWaitsOnlyOnKeepers(t *testing.T) {
	for _, target := range []string{"keeper", "other"} {
		t.Run(target, func(t *testing.T) {
			w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Keep = "1000" })
			w.copied()
			w.update(func(s *state.VolumeSet) {
				s.Holder, s.Obeyed = "lost", state.Lease{Wait: time.Hour, Keepers: s.Keepers}
				s.Change = &state.HolderChange{ID: "c", Kind: state.ChangeFailover, Phase: state.PhaseRestoring,
					From: "lost", To: target, Source: "keeper", ByHand: true}
			})
			c := w.await("the restore", func(s *state.VolumeSet) bool {
				return s.Change.Err != "" || s.Change.Done || !s.Change.LeaseEnds.IsZero()
			}).Change
			if waits := target == "keeper"; c.Err != "" || c.Done == waits || c.LeaseEnds.After(time.Now()) != waits {
				t.Errorf("%+v, want a wait: %v", c, waits)
			}
		})
	}
}

func TestFailoverOutlastsTheLeader(t *testing.T) {
	w, last, _ := aheadOf(t, state.OffSite)
	w.update(func(s *state.VolumeSet) { s.Holder = "lost" })
	w.with(func() { w.noKey = []error{state.ErrNotLeader, syscall.ECONNREFUSED} })
	if c := w.failOver("lost"); c.Snapshot != last {
		t.Errorf("%+v, want the off-site snapshot %s", c, last)
	}
}

func TestFailoverWithoutKeyMissesNoSnapshot(t *testing.T) {
	usual := searchTime
	searchTime = 2 * time.Second
	t.Cleanup(func() { searchTime = usual })
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Holder, s.OffSiteSecret = "lost", "id" })
	w.with(func() { w.noKey = slices.Repeat([]error{errors.New("forbidden")}, 100) })
	if c := w.failOver("lost"); !strings.Contains(c.Err, "get the key") || strings.Contains(c.Err, "no such snapshot") {
		t.Errorf("the error is %q, want only its cause", c.Err)
	}
}
