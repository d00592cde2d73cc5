package dispatch

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// The assignments that a node gets in deltas are those that assigntest.Assign computes.
func TestSessionSendsAssignments(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	n := f.startNode("n1", m)
	f.becomes("n1", swarm.NodeStateReady)
	for i, id := range []string{"t1", "t2", "t3"} {
		f.addTask(id, "n1", swarm.TaskStateAssigned)
		polltest.Until(t, "task "+id, func() bool { n.mu.Lock(); defer n.mu.Unlock(); return len(n.last.Tasks) == i+1 })
	}
	f.propose(state.Op{Action: state.Delete, Object: f.store.View().Task("t2")})
	want := assigntest.Assign(f.store.View(), "n1")
	polltest.Until(t, "same assignments", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return len(n.last.Tasks) == 2 && reflect.DeepEqual(n.last.Nodes, want.Nodes)
	})
}

// A large update is sent in parts, which the client joins before it applies them.
func TestEncodeInParts(t *testing.T) {
	t.Parallel()
	big := func(i int) []byte {
		return fmt.Appendf(nil, `"n%d":{"ID":"n%d","Hostname":%q}`, i, i, longText(100<<10))
	}
	full := &assign.Update{Index: 7, Full: true, Set: assign.Rows{Tasks: [][]byte{[]byte(`"t":{"Task":{"ID":"t"}}`)}}}
	for i := range 9 {
		full.Set.Nodes = append(full.Set.Nodes, big(i))
	}
	delta := &assign.Update{
		Index:  9,
		Set:    assign.Rows{Nodes: [][]byte{big(9)}},
		Remove: state.Removals{Tasks: []string{"t"}},
	}
	for i := range 9 {
		delta.Remove.Nodes = append(delta.Remove.Nodes, fmt.Sprint("n", i))
	}
	delta.Remove.Nodes = append(delta.Remove.Nodes, longText(maxPart))

	var sent []downMessage
	p := updateEncoder{seq: 5, send: func(messages ...[]byte) error {
		data := messages[len(messages)-1]
		var m downMessage
		if err := json.Unmarshal(data, &m); err != nil {
			t.Fatalf("%v: %.200s", err, data)
		}
		sent = append(sent, m)
		return nil
	}}
	for _, u := range []*assign.Update{full, delta, {Index: 11, Full: true}} {
		if err := p.encode(u); err != nil {
			t.Fatal(err)
		}
	}
	c, err := NewClient(ClientConfig{
		RPC:      &rpc.Client{},
		Managers: func() []string { return nil },
		Facts:    func() Facts { return Facts{} },
		Handler:  &node{},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := &clientSession{Client: c, ctx: t.Context(), toSend: make(chan upMessage, 10)}
	c.digest()
	var got []state.Assignments
	for i, m := range sent {
		if m.Delta.Seq != uint64(6+i) || m.Delta.Full != (i == 0 || i == len(sent)-1) {
			t.Errorf("message %d: seq %d, full %v", i, m.Delta.Seq, m.Delta.Full)
		}
		s.apply(m)
		a, index, ok := c.latest.take()
		if ok == m.More || (ok && index != m.Delta.Index) {
			t.Errorf("message %d: passed on %v at %d, more %v", i, ok, index, m.More)
		}
		if ok {
			got = append(got, a)
		}
	}
	if len(sent) < 7 || len(got) != 3 {
		t.Fatalf("%d messages, %d changes", len(sent), len(got))
	}
	if len(got[0].Nodes) != 9 || len(got[0].Tasks) != 1 || len(got[0].Nodes["n3"].Hostname) != 100<<10 {
		t.Errorf("first: %d nodes, %d tasks", len(got[0].Nodes), len(got[0].Tasks))
	}
	if len(got[1].Nodes) != 1 || len(got[1].Tasks) != 0 || len(got[1].Nodes["n9"].Hostname) != 100<<10 {
		t.Errorf("then %d nodes, %d tasks", len(got[1].Nodes), len(got[1].Tasks))
	}
	if d := cmp.Diff(state.Assignments{}, got[2], cmpopts.EquateEmpty()); d != "" {
		t.Error(d)
	}
	huge := &assign.Update{Set: assign.Rows{Nodes: [][]byte{make([]byte, rpc.MaxDown)}}}
	if err := p.encode(huge); err == nil {
		t.Error("an object that is too large for a message was sent")
	}
}
