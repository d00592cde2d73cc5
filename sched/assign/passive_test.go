package assign

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// monitored is a sleeping stack whose service web has a passive site, and whose service db has a volume on node n1.
type monitored struct {
	t        *testing.T
	store    *state.Store
	assigner *Assigner
}

func newMonitored(t *testing.T) monitored {
	m := monitored{t, state.New(), NewAssigner()}
	m.assigner.Start(m.store.View())
	m.put(&state.Cluster{ID: "c", Level: state.Level})

	for _, id := range []string{"n1", "n2"} {
		n := &state.Node{ID: id}
		n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		m.put(n)
	}
	m.editNode("n1", func(n *state.Node) { n.Claims = []state.Claim{{Service: "db", Slot: 1, Name: "data"}} })

	sleeper := func(name string, mounts ...mount.Mount) *state.Service {
		s := &state.Service{ID: name, Stopped: time.Unix(1, 0), Sleep: state.Sleep{Phase: state.SleepAsleep}}
		s.Spec.Name, s.Spec.Labels = name, map[string]string{state.LabelStack: "blog"}
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: mounts}
		return s
	}
	m.put(sleeper("db", mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}))
	web := sleeper("web")
	web.Spec.Labels[state.LabelWeb] = "a.test:80 a.test/up:80,passive"
	m.put(web)
	return m
}

func (m monitored) apply(action state.Action, o state.Object) {
	m.t.Helper()
	change := state.Change{New: o}
	switch o := o.(type) {
	case *state.Node:
		if old := m.store.View().Node(o.ID); old != nil {
			change.Old = old
		}
	case *state.Service:
		if old := m.store.View().Service(o.ID); old != nil {
			change.Old = old
		}
	case *state.Cluster:
		if old := m.store.View().Cluster(); old != nil {
			change.Old = old
		}
	}
	if action == state.Delete {
		change.New = nil
	}

	op := state.Op{Action: action, Object: o, Expected: o.Head().Modified}
	if err := m.store.Apply(m.store.View().Index()+1, state.Batch{Ops: []state.Op{op}}); err != nil {
		m.t.Fatal(err)
	}
	m.assigner.Apply([]state.Commit{{View: m.store.View(), Changes: []state.Change{change}}})
}

func (m monitored) put(o state.Object) {
	m.t.Helper()
	if o.Head().Modified == 0 {
		m.apply(state.Create, o)
	} else {
		m.apply(state.Update, o)
	}
}

func (m monitored) editNode(id string, edit func(*state.Node)) {
	n := m.store.View().Node(id).Clone()
	edit(n)
	m.put(n)
}

func (m monitored) editService(id string, edit func(*state.Service)) {
	s := m.store.View().Service(id).Clone()
	edit(s)
	m.put(s)
}

func (m monitored) lose(id string) {
	m.editNode(id, func(n *state.Node) { n.Status.State = swarm.NodeStateDown })
}

func TestWhatMonitorsAreTold(t *testing.T) {
	now := time.Unix(2, 0)
	for name, c := range map[string]struct {
		happen      func(m monitored)
		unavailable bool
	}{
		"nothing":                 {func(monitored) {}, false},
		"another node is down":    {func(m monitored) { m.lose("n2") }, false},
		"the data's node is down": {func(m monitored) { m.lose("n1") }, true},
		"it is back": {func(m monitored) {
			m.lose("n1")
			m.editNode("n1", func(n *state.Node) { n.Status.State = swarm.NodeStateReady })
		}, false},
		"it is drained": {func(m monitored) {
			m.editNode("n1", func(n *state.Node) { n.Spec.Availability = swarm.NodeAvailabilityDrain })
		}, true},
		"it is removed": {func(m monitored) {
			m.apply(state.Delete, m.store.View().Node("n1"))
			c := m.store.View().Cluster().Clone()
			c.LostVolumes = []state.LostVolume{{Volume: state.Volume{Name: "data", Service: "db", Slot: 1}}}
			m.put(c)
		}, true},
		"the volume is no longer mounted": {func(m monitored) {
			m.editService("db", func(s *state.Service) { s.Spec.TaskTemplate.ContainerSpec.Mounts = nil })
			m.lose("n1")
		}, false},
		"its service is removed": {func(m monitored) {
			m.lose("n1")
			m.editService("db", func(s *state.Service) { s.PendingDelete = true })
		}, false},
		"another node holds the volume": {func(m monitored) {
			m.lose("n1")
			m.put(&state.VolumeSet{ID: "set", Volumes: []string{"data"}, Holder: "n2"})
		}, false},
		"the stack wakes up": {func(m monitored) {
			m.editService("web", func(s *state.Service) { s.Start(now, "a request") })
		}, false},
		"a user stops and starts it": {func(m monitored) {
			m.editService("web", func(s *state.Service) { s.Stop(now) })
			m.editService("web", func(s *state.Service) { s.Start(now, "stack start") })
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMonitored(t)
			c.happen(m)

			web := m.assigner.rows[serviceRow]["web"].body.(*serviceBody).Web
			if web.Unavailable != c.unavailable {
				t.Errorf("Unavailable is %v, want %v", web.Unavailable, c.unavailable)
			}
		})
	}
}
