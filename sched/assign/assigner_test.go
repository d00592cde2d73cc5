package assign

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// listener is a node that assembles its assignments from updates.
type listener struct {
	*Subscription
	set      *Set
	received Received
	have     state.Assignments
	full     int  // how many full updates it got
	late     bool // it left something for the next update
}

// receive gets the next update, encoded as for a node.
func (l *listener) receive(t interface{ Fatalf(string, ...any) }, full bool) Update {
	u, ok := l.Next(full)
	if !ok || u.Empty() {
		return u
	}
	d := state.Delta{Index: u.Index, Full: u.Full, Shares: len(u.Shares), Forget: u.Forget, Set: decodeRows(t, u.Set),
		Remove: u.Remove}
	for _, s := range u.Shares {
		if err := l.set.Share(s); err != nil {
			t.Fatalf("%v", err)
		}
	}
	var err error
	if l.have, err = l.set.Apply(d); err != nil {
		t.Fatalf("%v", err)
	}
	l.received.Add(d, u.Hashes)
	if u.Full {
		l.full++
	}
	return u
}

func decodeRows(t interface{ Fatalf(string, ...any) }, r Rows) state.Assignments {
	var a state.Assignments
	for entries, into := range map[*[][]byte]any{
		&r.Tasks: &a.Tasks, &r.Networks: &a.Networks, &r.Services: &a.Services, &r.Endpoints: &a.Endpoints,
		&r.Nodes: &a.Nodes, &r.VolumeSets: &a.VolumeSets,
	} {
		object := slices.Concat([]byte("{"), bytes.Join(*entries, []byte(",")), []byte("}"))
		if err := json.Unmarshal(object, into); err != nil {
			t.Fatalf("%s: %v", object, err)
		}
	}
	return a
}

// TestAssigner: whatever happens in the store, and whenever nodes get updates, their assignments are those that Assign
// returns.
func TestAssigner(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		w := newRandomStore(r)
		a := NewAssigner()
		view, watch := w.store.ViewAndWatch()
		defer watch.Close()
		a.Start(view)
		nodes := map[string]*listener{}
		for _, id := range w.nodes {
			nodes[id] = &listener{Subscription: a.Subscribe(id), set: NewSet()}
		}
		for range rapid.IntRange(1, 40).Draw(r, "rounds") {
			for range rapid.IntRange(1, 3).Draw(r, "commits") {
				w.step(r)
			}
			var concerned []string
			if commits := w.commits(watch); len(commits) > 0 {
				concerned = a.Apply(commits)
			}
			if rapid.IntRange(0, 30).Draw(r, "lag") == 0 {
				a.Start(w.store.View())
				concerned = w.nodes
			}
			for _, id := range w.nodes {
				n := nodes[id]
				if rapid.IntRange(0, 3).Draw(r, "busy") == 0 {
					n.late = true
					continue
				}
				u := n.receive(r, rapid.IntRange(0, 20).Draw(r, "resync") == 0)
				if !u.Empty() && !u.Full && !n.late && !slices.Contains(concerned, id) {
					r.Fatalf("%s has news and is not concerned: %+v", id, u)
				}
				n.late = false
				w.check(n)
			}
		}
		for _, id := range w.nodes {
			nodes[id].receive(r, false)
			w.check(nodes[id])
			if u := nodes[id].receive(r, false); !u.Empty() {
				r.Fatalf("%s is told again: %+v", id, u)
			}
		}
		checkAssigner(r, a, w.store.View())
	})
}

// randomStore makes random changes.
type randomStore struct {
	*rapid.T
	store *state.Store
	nodes []string
	addrs int // allocated
}

func newRandomStore(r *rapid.T) *randomStore {
	w := &randomStore{T: r, store: state.New(), nodes: []string{"n0", "n1", "n2"}}
	if !w.chance("first release", 4) {
		b := state.Batch{Ops: []state.Op{{Action: state.Create,
			Object: &state.Cluster{ID: "swarm", Level: state.Level}}}}
		if err := w.store.Apply(1, b); err != nil {
			r.Fatal(err)
		}
	}
	return w
}

// commits returns those that the watch has not delivered yet.
func (w *randomStore) commits(watch *state.Watch) []state.Commit {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	commits, _ := watch.Next(ctx)
	return commits
}

func (w *randomStore) pick(what string, from ...string) string {
	return rapid.SampledFrom(from).Draw(w.T, what)
}

func (w *randomStore) chance(what string, of int) bool {
	return rapid.IntRange(1, of).Draw(w.T, what) == 1
}

// step proposes a batch, which the store may refuse.
func (w *randomStore) step(r *rapid.T) {
	b := state.Batch{Time: time.Unix(int64(w.store.Index()), 0)}
	for range rapid.IntRange(1, 3).Draw(r, "ops") {
		b.Ops = append(b.Ops, w.op())
	}
	_ = w.store.Apply(w.store.Index()+1, b)
}

func (w *randomStore) op() state.Op {
	v := w.store.View()
	var next, old state.Object
	switch w.pick("kind", "task", "task", "task", "task", "service", "node", "network", "revision", "secret", "set") {
	case "set":
		next = &state.VolumeSet{ID: "data", Holder: w.pick("node", w.nodes...), Keepers: w.nodes[:1]}
		if s := v.VolumeSet("data"); s != nil {
			old = s
		}
	case "secret":
		data := w.pick("user", "ada", "bob") + ":$2y$05$" + strings.Repeat("a", 53)
		spec := swarm.SecretSpec{Name: "users", Data: []byte(data)}
		next = &state.Secret{ID: "users", Spec: spec}
		if s := v.Secret("users"); s != nil {
			old = s
		}
	case "task":
		next = w.task(v)
		if t := v.Task(next.Key()); t != nil {
			old = t
		}
	case "service":
		next = w.service()
		if s := v.Service(next.Key()); s != nil {
			old = s
		}
	case "node":
		next = w.node()
		if n := v.Node(next.Key()); n != nil {
			old = n
		}
	case "network":
		next = w.network()
		if n := v.Network(next.Key()); n != nil {
			old = n
		}
	case "revision":
		next = w.revision()
		if x := v.Revision(next.(*state.Revision).ServiceID, next.(*state.Revision).SpecVersion); x != nil {
			old = x
		}
	}
	switch {
	case old == nil:
		return state.Op{Action: state.Create, Object: next}
	case w.chance("delete", 6):
		return state.Op{Action: state.Delete, Object: old}
	}
	return state.Op{Action: state.Update, Object: next, Expected: old.Head().Modified, SpecChange: w.chance("spec", 4)}
}

func (w *randomStore) node() *state.Node {
	n := &state.Node{ID: w.pick("node", w.nodes...),
		Status: swarm.NodeStatus{State: swarm.NodeState(w.pick("state", "ready", "ready", "down"))}}
	n.Description.Hostname = w.pick("hostname", "box", "rack")
	return n
}

func (w *randomStore) network() *state.Network {
	id := w.pick("network", "in", "in2", "a", "b", "c")
	n := &state.Network{ID: id, PendingDelete: w.chance("pending", 8)}
	n.Spec.Name, n.Spec.Ingress = id, id == "in" || id == "in2"
	if !w.chance("unallocated", 4) {
		n.IPAM = &swarm.IPAMOptions{Configs: []swarm.IPAMConfig{{Subnet: w.pick("subnet", "10.0.0.0/16",
			"10.1.0.0/16")}}}
	}
	return n
}

func (w *randomStore) addr() netip.Addr {
	w.addrs++
	return netip.AddrFrom4([4]byte{10, 0, byte(w.addrs >> 8), byte(w.addrs)})
}

func (w *randomStore) networks(what string) []string {
	var out []string
	for _, n := range []string{"in", "in2", "a", "b", "c"} {
		if w.chance(what+" "+n, 3) {
			out = append(out, n)
		}
	}
	return out
}

func (w *randomStore) service() *state.Service {
	s := &state.Service{ID: w.pick("service", "s0", "s1"), PendingDelete: w.chance("pending", 6)}
	s.Spec.Name, s.Spec.Labels = s.ID, map[string]string{"color": w.pick("color", "red", "blue")}
	s.Confinement.PublicOnly = w.chance("confined", 2)
	if w.chance("machine closed", 2) {
		s.Machine = state.MachineRule{ClosedFrom: s.SpecVersion, Approved: []string{"host host-gateway"}}
	}
	for _, n := range w.networks("VIP") {
		s.Endpoint.VirtualIPs = append(s.Endpoint.VirtualIPs,
			swarm.EndpointVirtualIP{NetworkID: n, Addr: w.addr().String() + "/16"})
	}
	for _, n := range w.networks("attach") {
		s.Spec.TaskTemplate.Networks = append(s.Spec.TaskTemplate.Networks,
			swarm.NetworkAttachmentConfig{Target: n, Aliases: []string{"alias"}})
	}
	if w.chance("peers", 2) {
		s.Spec.Labels[state.LabelHabits] = string(state.HabitPeers)
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(rapid.Uint64Range(1, 2).Draw(w.T, "replicas"))}
	}
	if w.chance("sites", 3) {
		s.Spec.Labels[state.LabelWeb] = w.pick("site", "a.test:80", "b.test:80,auth=users", "c.test:80,allow=::/0")
		s.AllowsByPool = true
	}
	if w.chance("port", 3) {
		s.Endpoint.Ports = []swarm.PortConfig{{PublishedPort: 8080, TargetPort: 80, PublishMode: "host"}}
		if w.chance("address", 2) {
			s.Spec.Labels[state.LabelPublish+"8080/tcp"] = "127.0.0.1"
		}
	}
	return s
}

func (w *randomStore) revision() *state.Revision {
	x := &state.Revision{ServiceID: w.pick("service", "s0", "s1"),
		SpecVersion: rapid.Uint64Range(1, 2).Draw(w.T, "spec version")}
	x.Spec.ContainerSpec = &swarm.ContainerSpec{Hostname: w.pick("template", "", "{{.Node.Hostname}}-{{.Task.Slot}}",
		"{{index .Service.Labels \"color\"}}")}
	if w.chance("published", 2) {
		x.Endpoint = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 80, TargetPort: 80}}}
	}
	return x
}

// task returns a new task, or the next version of one.
func (w *randomStore) task(v state.View) *state.Task {
	id := fmt.Sprint("t", rapid.IntRange(0, 7).Draw(w.T, "task"))
	t := v.Task(id)
	if t == nil {
		t = &state.Task{ID: id, ServiceID: w.pick("service", "s0", "s1"),
			SpecVersion: rapid.Uint64Range(1, 2).Draw(w.T, "spec version"), Slot: 1}
		if w.chance("without a service", 4) {
			t.ServiceID = id
		}
		t.ServiceName = t.ServiceID
		for _, n := range w.networks("task") {
			l := state.Attachment{NetworkID: n, Addresses: []netip.Prefix{netip.PrefixFrom(w.addr(), 16)}}
			if t.Single() {
				l.Aliases = []string{"tool"}
			}
			t.Networks = append(t.Networks, l)
		}
	}
	t = t.Clone()
	if t.NodeID == "" && !w.chance("unassigned", 3) {
		t.NodeID = w.pick("node", w.nodes...)
	}
	report := w.chance("report", 2)
	if report {
		t.AppliedAt = t.AppliedAt.Add(time.Second)
		t.Status.Message = fmt.Sprint(rapid.IntRange(0, 99).Draw(w.T, "message"))
	}
	if report || w.chance("leader", 2) {
		t.Status.State = rapid.SampledFrom([]swarm.TaskState{"pending", "assigned", "starting", "running", "running",
			"failed", "orphaned"}).Draw(w.T, "state")
	}
	if !report {
		t.DesiredState = rapid.SampledFrom([]swarm.TaskState{"ready", "running", "running", "complete",
			"shutdown"}).Draw(w.T, "desired")
	}
	return t
}

// check compares a node's assignments with the expected ones.
func (w *randomStore) check(l *listener) {
	v := w.store.View()
	if v.Node(l.node) == nil {
		return
	}
	if d := diffAssignments(assigntest.Assign(v, l.node), l.have); d != "" {
		w.Fatalf("%s at %d (-Assign +told):\n%s", l.node, v.Index(), d)
	}
}

// checkAssigner compares an Assigner that was updated with one that was started from the view.
func checkAssigner(r *rapid.T, a *Assigner, v state.View) {
	fresh := NewAssigner()
	fresh.Start(v)
	if d := cmp.Diff(topicKeys(fresh), topicKeys(a)); d != "" {
		r.Fatalf("rows by topic (-fresh +grown):\n%s", d)
	}
	for name, t := range a.networks {
		n, last := 0, uint64(0)
		for l := t.first; l != nil; l = l.next {
			n++
			if l.row.version < last || a.rows[l.row.kind][l.row.key] != l.row {
				r.Fatalf("topic %s: row %s of %d after %d", name, l.row.key, l.row.version, last)
			}
			last = l.row.version
		}
		if n != t.rows {
			r.Fatalf("topic %s counts %d rows of %d", name, t.rows, n)
		}
	}
}

// topicKeys returns the rows and listeners of each topic.
func topicKeys(a *Assigner) map[string][]string {
	out := map[string][]string{}
	list := func(name string, t *topic) {
		t.since(0, func(l *listing) { out[name] = append(out[name], fmt.Sprint(l.row.kind, l.row.key)) })
		for n := range t.listeners {
			out[name] = append(out[name], "listener "+n)
		}
		slices.Sort(out[name])
	}
	list("common", a.common)
	for n, t := range a.networks {
		list("network "+n, t)
	}
	for n, m := range a.nodes {
		list("node "+n, m.own)
	}
	return out
}
