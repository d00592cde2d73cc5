package assign

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/state"
)

// resume begins a new session with a.
func (l *listener) resume(a *Assigner, reported map[string]swarm.TaskStatus) {
	l.Subscription = a.Subscribe(l.node)
	l.Resume(l.received.Digest(reported))
}

func startAssigner(v state.View) *Assigner {
	a := NewAssigner()
	a.Start(v)
	return a
}

// restoredStore returns a store that continues from an earlier view, and so uses the later indexes again.
func restoredStore(r *rapid.T, v state.View) *state.Store {
	var backup bytes.Buffer
	if err := v.Snapshot(&backup); err != nil {
		r.Fatal(err)
	}
	store := state.New()
	if err := store.Restore(&backup); err != nil {
		r.Fatal(err)
	}
	return store
}

// TestResumedEqualsFresh: whatever a node has missed, and whichever leader it meets, it ends up with the assignments of
// a node that had nothing. If it resumes again at once, it gets no row, not even from a new leader.
func TestResumedEqualsFresh(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		w := newRandomStore(r)
		view, watch := w.store.ViewAndWatch()
		defer func() { watch.Close() }()
		a, backups := startAssigner(view), []state.View{view}
		var nodes []*listener
		for _, id := range w.nodes {
			nodes = append(nodes, &listener{Subscription: a.Subscribe(id), set: NewSet()})
		}
		for range rapid.IntRange(1, 15).Draw(r, "rounds") {
			if w.chance("new leader", 4) {
				if w.chance("from a backup", 3) {
					w.store = restoredStore(r, backups[rapid.IntRange(0, len(backups)-1).Draw(r, "backup")])
				}
				watch.Close()
				view, watch = w.store.ViewAndWatch()
				a = startAssigner(view)
			}
			for range rapid.IntRange(4, 12).Draw(r, "commits") {
				w.step(r)
			}
			if commits := w.commits(watch); len(commits) > 0 {
				a.Apply(commits)
			}
			backups = append(backups, w.store.View())
			for _, n := range nodes {
				if w.chance("away", 4) {
					continue
				}
				if n.a != a || w.chance("broken session", 2) {
					n.Next(false) // never arrives
					n.resume(a, nil)
				}
				n.receive(r, w.chance("resync", 20))
				w.check(n)
			}
		}
		for _, n := range nodes {
			n.resume(a, nil)
			if u := n.receive(r, false); u.Empty() {
				continue // the store does not have the node
			}
			w.check(n)
			n.resume(startAssigner(w.store.View()), nil)
			if got := contentOf(r, n.receive(r, false)); len(got) > 0 {
				r.Fatalf("%s gets again: %v", n.node, got)
			}
		}
	})
}

// contentOf lists what an update contains.
func contentOf(t interface{ Fatalf(string, ...any) }, u Update) (list []string) {
	if u.Full {
		return []string{"everything"}
	}
	for _, message := range u.Shares {
		s, err := decodeShare(message)
		if err != nil {
			t.Fatalf("%v", err)
		}
		list = append(list, fmt.Sprintf("%d endpoints of %q", len(s.Endpoints), s.Network))
	}
	for k := range rowKinds {
		for _, row := range *u.Set.of(k) {
			key, _, _ := bytes.Cut(row, []byte(":"))
			list = append(list, "set "+string(key))
		}
		for _, key := range *removals(&u.Remove, k) {
			list = append(list, "remove "+key)
		}
	}
	for _, id := range u.Forget {
		list = append(list, "forget "+id)
	}
	slices.Sort(list)
	return list
}

func createTask(id, node, network string) state.Op {
	addrs := []netip.Prefix{netip.MustParsePrefix("10.0.0." + id[1:] + "/24")}
	return state.Op{Action: state.Create, Object: &state.Task{
		ID: id, ServiceID: "web", NodeID: node, Status: swarm.TaskStatus{State: swarm.TaskStateAssigned},
		Networks: []state.Attachment{{NetworkID: network, Addresses: addrs}},
	}}
}

func TestResumeSendsOnlyChanges(t *testing.T) {
	store := state.New()
	commit := func(ops ...state.Op) {
		t.Helper()
		if err := store.Apply(store.Index()+1, state.Batch{Ops: ops, Time: time.Now()}); err != nil {
			t.Fatal(err)
		}
	}
	for _, id := range []string{"a", "b", "foreign"} {
		n := &state.Network{ID: id, IPAM: &swarm.IPAMOptions{}}
		n.Spec.Name = id
		commit(state.Op{Action: state.Create, Object: n})
	}
	for _, id := range []string{"n0", "n1"} {
		commit(state.Op{Action: state.Create, Object: &state.Node{ID: id}})
	}
	commit(createTask("t1", "n0", "a"), createTask("t2", "n0", "b"), createTask("t3", "n1", "foreign"))
	backup, watch := store.ViewAndWatch()
	defer watch.Close()
	leader := startAssigner(backup)
	n := &listener{Subscription: leader.Subscribe("n0"), set: NewSet()}
	n.receive(t, false)

	task := backup.Task("t1").Clone()
	task.Status.State, task.AppliedAt = swarm.TaskStatePreparing, time.Now()
	commit(state.Op{Action: state.Update, Object: task, Expected: task.Modified})
	quiet := startAssigner(store.View())
	commit(createTask("t4", "n1", "a"))
	commits, err := watch.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	leader.Apply(commits)

	tooMany := map[string]uint64{}
	for i := range maxDigest {
		tooMany[fmt.Sprint(i)] = 1
	}
	for _, tt := range []struct {
		name   string
		leader *Assigner
		claims Digest // besides the true ones
		want   []string
	}{
		{name: "nothing missed", leader: quiet},
		{name: "same leader", leader: leader, want: []string{`1 endpoints of "a"`}},
		{name: "new leader", leader: startAssigner(store.View()), want: []string{`2 endpoints of "a"`}},
		{name: "status lost", leader: startAssigner(backup), want: []string{`set "t1"`}},
		{
			name: "claims about another node", leader: quiet, want: []string{"forget foreign", "remove t3"},
			claims: Digest{Topics: map[string]uint64{"foreign": 1}, Tasks: map[string]uint64{"t3": 1}},
		},
		{name: "too many claims", leader: quiet, claims: Digest{Tasks: tooMany}, want: []string{"everything"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			digest := n.received.Digest(map[string]swarm.TaskStatus{"t1": task.Status})
			maps.Copy(digest.Topics, tt.claims.Topics)
			maps.Copy(digest.Tasks, tt.claims.Tasks)
			s := tt.leader.Subscribe("n0")
			s.Resume(digest)
			u, _ := s.Next(false)
			if u.Empty() {
				t.Error("the node does not learn the index")
			}
			if d := cmp.Diff(tt.want, contentOf(t, u)); d != "" {
				t.Error(d)
			}
		})
	}
}
