package volume

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/disk"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/state"
)

// Each letter is an event on a keeper: it hears from the holder or from another node, or its process ends by a crash, a
// stop or an upgrade.
func TestContactAcrossRestarts(t *testing.T) {
	for events, want := range map[string]string{
		"h": "stayed up", "hu": "stayed up", "hsh": "stayed up", "hshu": "stayed up", "u": "crashed",
		"hc": "crashed", "hcu": "crashed", "hco": "crashed", "hshc": "crashed",
		"hs": "stopped", "s": "stopped", "hsc": "stopped", "hsu": "stopped", "hcs": "stopped",
	} {
		dir := t.TempDir()
		begin := func(c Config) *Node {
			c.NodeID, c.Dir, c.Logger = "keeper", dir, slog.New(slog.DiscardHandler)
			c.Attached = func() []string { return nil }
			n := New(c)
			n.Assign(holding(nil))
			n.loadContacts()
			return n
		}
		n, q := begin(Config{}), lease.Question{Epochs: map[string]uint64{"s": 1}}
		for _, event := range events {
			switch event {
			case 'h':
				n.hearQuestion("self", q)
				n.saveContacts()
			case 'o':
				n.hearQuestion("other", q)
			case 'c':
				n = begin(Config{})
			case 's':
				n.Stopped()
				n = begin(Config{})
			case 'u':
				n.saveContacts()
				n = begin(Config{Upgraded: true})
			}
		}
		c, got := n.contacts.get("s"), "stayed up"
		if c.Orderly {
			got = "stopped"
		} else if c.Restart != "" {
			got = "crashed"
		}
		if got != want || c.Heard.IsZero() != (events[0] != 'h') {
			t.Errorf("%s: %+v, want %s", events, c, want)
		}
	}
}

// An upgrade is no restart, even if the node has recorded nothing yet.
func TestContactAfterUpgradeWithoutAFile(t *testing.T) {
	n := New(Config{Dir: t.TempDir(), Upgraded: true, Logger: slog.New(slog.DiscardHandler)})
	n.loadContacts()
	if n.contacts.get("s") != (contact{}) {
		t.Errorf("%+v", n.contacts.get("s"))
	}
}

// The keeper reports the holder's last words when that is down, and takes its report back when it returns.
func TestKeeperReportsTheHoldersStop(t *testing.T) {
	w, _ := daily(t)
	w.update(func(s *state.VolumeSet) { s.Policy.Failover, s.Terms = time.Hour, s.Terms+1 })
	w.await("the lease", func(s *state.VolumeSet) bool { return s.Obeyed.Wait > 0 })
	holder := w.nodes["self"]
	if err := holder.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	final := w.await("the final snapshot", func(s *state.VolumeSet) bool { return s.HasFinal("keeper") }).Status.Final
	if got := w.nodes["keeper"].contacts.get("s").Stop; got != (state.HolderStop{Run: holder.runID, Final: final}) {
		t.Errorf("the keeper has %+v, want snapshot %s", got, final)
	}
	w.setDown("self", true)
	s := w.await("the contact", func(s *state.VolumeSet) bool { return len(s.Contacts) == 1 })
	if c := s.Contacts[0]; c.Node != "keeper" || c.Restart != "" || c.Heard.IsZero() {
		t.Errorf("%+v", c)
	}
	w.setDown("self", false)
	w.await("no contact", func(s *state.VolumeSet) bool { return len(s.Contacts) == 0 })
}

func (w *testSwarm) setDown(id string, down bool) {
	w.update(func(*state.VolumeSet) {
		w.assigned.Nodes = maps.Clone(w.assigned.Nodes)
		n := w.assigned.Nodes[id]
		n.Down = down
		w.assigned.Nodes[id] = n
	})
}

// A holder that serves without its keeper says so, because the keeper cannot know how old its copy has become.
func TestHolderServesWithoutItsKeeper(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Policy.Failover, s.Keepers = time.Hour, []string{"gone"} })
	w.await("the time", func(s *state.VolumeSet) bool { return time.Since(s.Status.Served) < 2*heardStep })
}

// scanningDisk is a fakeDisk that also shows its file to Scan.
type scanningDisk struct{ *fakeDisk }

func (d scanningDisk) Scan(ctx context.Context, names []string, sink snapshot.Sink) error {
	_, err := d.Capture(ctx, disk.CaptureOptions{Volumes: names}, sink)
	return err
}

func TestUnchangedVolume(t *testing.T) {
	w, final := daily(t)
	for name, c := range map[string]struct {
		disk     *fakeDisk
		snapshot string
		want     bool
	}{
		"the same files":       {&fakeDisk{captures: 1, still: true}, final, true},
		"other content":        {&fakeDisk{captures: 2, still: true}, final, false},
		"no final snapshot":    {&fakeDisk{captures: 1, still: true}, "", false},
		"the snapshot is gone": {&fakeDisk{captures: 1, still: true}, "0123456789ab", false},
		"the files are unread": {&fakeDisk{captures: 1, still: true, fail: errors.New("broken")}, final, false},
	} {
		n := New(Config{Dir: w.nodes["self"].cfg.Dir, Disk: scanningDisk{c.disk}, Logger: w.nodes["self"].log})
		if got := newSet(n, "s").isUnchanged(t.Context(), "data-1", c.snapshot); got != c.want {
			t.Errorf("%s: unchanged is %t", name, got)
		}
	}
}

// A new holder's first snapshot follows the start of its tasks, and no fixed time.
func TestFirstSnapshotOfANewHolder(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) { s.Epoch, s.Policy = 2, state.CopyPolicy{} })
	w.update(func(s *state.VolumeSet) {
		w.starting = 2
		s.Policy, s.Users = state.CopyPolicy{Copies: 1, Every: time.Hour}, []state.VolumeUser{{Service: "db"}}
	})
	w.copied()
	w.with(func() {
		if w.starting >= 0 {
			t.Error("the snapshot has not followed the start of the task")
		}
	})
}
