package volume

import (
	"errors"
	"maps"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// daily returns a swarm whose keeper has the first snapshot, and in which no other is due.
func daily(t *testing.T) (w *testSwarm, first string) {
	w = newTestSwarm(t, func(s *state.VolumeSet) {
		s.Policy.Every, s.Users = 24*time.Hour, []state.VolumeUser{{Service: "db"}}
	})
	s := w.await("the first copy", func(s *state.VolumeSet) bool { return s.Copy("keeper").Snapshot != "" })
	return w, s.Copy("keeper").Snapshot
}

// changeWriter changes the task that writes to the set.
func (w *testSwarm) changeWriter(change func(*state.AssignedTask)) {
	w.update(func(*state.VolumeSet) {
		db := holding(nil).Tasks["db"]
		change(&db)
		w.assigned.Tasks = maps.Clone(w.assigned.Tasks)
		w.assigned.Tasks["db"] = db
	})
}

func TestFinalSnapshotAfterTheLastWriter(t *testing.T) {
	w, before := daily(t)
	for name, end := range map[string]func(*state.AssignedTask){
		"it has ended": func(t *state.AssignedTask) { t.Task.Status.State = swarm.TaskStateShutdown },
		"it only reads": func(t *state.AssignedTask) {
			t.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data-1", ReadOnly: true}}
		},
	} {
		w.changeWriter(end)
		s := w.await(name, func(s *state.VolumeSet) bool { return s.HasFinal("keeper") })
		if s.Status.Final == before || s.Status.Stopping || !w.has("keeper", s.Status.Final) {
			t.Errorf("%s: %+v, after snapshot %s", name, s.Status, before)
		}
		before = s.Status.Final
		// A task that was told to stop still writes.
		w.changeWriter(func(t *state.AssignedTask) { t.Task.DesiredState = swarm.TaskStateShutdown })
		w.await("no final snapshot", func(s *state.VolumeSet) bool { return s.Status.Final == "" })
	}
}

func TestFlush(t *testing.T) {
	for name, c := range map[string]struct {
		capture error
		keeper  string
		want    string
	}{
		"all is sent":           {},
		"the snapshot fails":    {capture: errors.New("disk full"), want: "volume data-1: disk full"},
		"a keeper is down":      {keeper: "gone", want: "volume data-1: gone is down"},
		"a keeper refuses them": {keeper: "deaf", want: "volume data-1: copy to deaf: "},
	} {
		t.Run(name, func(t *testing.T) {
			w, first := daily(t)
			n, d := w.nodes["self"], w.disks["self"]
			w.update(func(s *state.VolumeSet) {
				w.assigned.Nodes = maps.Clone(w.assigned.Nodes)
				w.assigned.Nodes["deaf"] = (state.AssignedNode{ID: "deaf"})
				if c.keeper != "" {
					s.Keepers = append(s.Keepers, c.keeper)
				}
			})
			n.Stopping()
			w.await("the notice", func(s *state.VolumeSet) bool { return s.Status.Stopping && s.Status.Final == "" })
			d.with(func() { d.fail = c.capture })
			err := n.Flush(t.Context())
			if (err == nil) != (c.want == "") || !strings.HasPrefix(errorText(err), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
			headers, _ := w.snapshots("keeper", "keeper")
			if sent := headers[0].ID != first; sent != (c.capture == nil) {
				t.Errorf("the keeper has a later snapshot: %t", sent)
			}
			w.await("the outcome", func(s *state.VolumeSet) bool {
				return s.Status.Stopping && s.HasFinal("keeper") == (c.capture == nil)
			})
		})
	}
}

// A transfer to a keeper that has stopped hangs, and no leader reports it as down. One that only hangs is waited for.
func TestFlushToAKeeperThatStops(t *testing.T) {
	defer func(was time.Duration) { probeEvery = was }(probeEvery)
	probeEvery = 20 * time.Millisecond
	w, _ := daily(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	w.update(func(s *state.VolumeSet) {
		addr := netip.MustParseAddr("127.0.0.9")
		w.ports[addr], w.assigned.Nodes = ln.Addr().String(), maps.Clone(w.assigned.Nodes)
		w.assigned.Nodes["mute"] = state.AssignedNode{ID: "mute", Mesh: state.MeshIdentity{Addr: addr}}
		s.Keepers = append(s.Keepers, "mute")
	})
	accept := func() {
		_ = ln.(*net.TCPListener).SetDeadline(time.Now().Add(30 * time.Second))
		conn, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
	}
	accept() // the transfer
	flushed := make(chan error, 1)
	go func() { flushed <- w.nodes["self"].Flush(t.Context()) }()
	for range 2 * silentProbes {
		accept()
	}
	ln.Close()
	if err := <-flushed; errorText(err) != "volume data-1: mute does not answer" {
		t.Error(err)
	}
}

// stack rm removes the secret with the service, maybe before a new holder has taken any snapshot.
func TestFinalSnapshotOutlivesTheSecret(t *testing.T) {
	w := newTestSwarm(t, func(s *state.VolumeSet) {
		s.Epoch, s.Policy.Every, s.Users = 2, 0, []state.VolumeUser{{Service: "db"}}
	})
	w.with(func() { w.offSite, w.starting = testKey+"directory="+t.TempDir(), 1<<30 })
	w.update(func(s *state.VolumeSet) {
		s.Policy.Every, s.Policy.OffSite, s.OffSiteSecret = 24*time.Hour, "store", "id"
	})
	w.await("the question for the secret", func(s *state.VolumeSet) (asked bool) {
		if s.Copy("self").Snapshot != "" {
			t.Fatal("a snapshot was taken before that")
		}
		w.with(func() { asked = w.asked })
		return asked
	})
	w.with(func() { w.offSite = "" })
	w.changeWriter(func(t *state.AssignedTask) { t.Task.Status.State = swarm.TaskStateShutdown })
	w.await("the final snapshot off-site", func(s *state.VolumeSet) bool { return s.HasFinal(state.OffSite) })
}
