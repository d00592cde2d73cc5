package dispatch

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// FuzzUpMessage passes arbitrary messages of a node to the checks.
func FuzzUpMessage(f *testing.F) {
	f.Add([]byte(`{"Facts":{"Description":{"Hostname":"a"},"MeshKey":"","Endpoint":"0.0.0.0:1",` +
		`"PortErrors":{"80/tcp":"held"}}}`))
	f.Add([]byte(`{"Batch":1,"Statuses":[{"TaskID":"t","Status":{"State":"running","PortStatus":{"Ports":[{}]}}}]}`))
	f.Add([]byte(`{"Refusal":{"ID":"x","Message":"\u0000"}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var m upMessage
		if json.Unmarshal(data, &m) != nil {
			return
		}
		if m.Facts != nil && m.Facts.check() == nil {
			s := &session{addr: "192.0.2.1"}
			n := s.describe(&state.Node{ID: "n1"}, *m.Facts)
			if n.ControlAddr != "" || !n.Answers() {
				t.Fatalf("a worker became %+v", n)
			}
		}
		for _, st := range m.Statuses {
			task := &state.Task{ID: "t", NodeID: "n1"}
			next, v := accept(task, "n1", st.Status)
			if v == verdictNews && state.Rank(next.Status.State) < state.Rank(task.Status.State) {
				t.Fatalf("went back to %s", next.Status.State)
			}
		}
	})
}

// A node's mesh key and endpoint are sent to all other nodes. So a key must have one spelling, or two nodes could have
// it, and an endpoint must be nothing but an address.
func TestFactsOfTheMesh(t *testing.T) {
	t.Parallel()
	key := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, meshKeySize))
	other := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{2}, meshKeySize))
	for name, tc := range map[string]struct {
		facts string
		good  bool
	}{
		"good": {`{"MeshKey":"` + key + `","NextMeshKey":"` + other + `","Endpoint":"[fe80::1%eth0]:4789"}`,
			true},
		"none":             {`{}`, true},
		"another spelling": {`{"MeshKey":"` + key[:42] + `F="}`, false},
		"no key": {`{"MeshKey":"` + base64.StdEncoding.EncodeToString(make([]byte, meshKeySize)) + `"}`,
			false},
		"the next is the same":  {`{"MeshKey":"` + key + `","NextMeshKey":"` + key + `"}`, false},
		"more than an endpoint": {`{"Endpoint":"[fe80::1%x\nallowed_ip=0.0.0.0/0\nendpoint=192.0.2.1]:4789"}`, false},
	} {
		var f Facts
		if err := json.Unmarshal([]byte(tc.facts), &f); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := f.check(); (err == nil) != tc.good {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A node whose engine does not answer keeps its processors and labels in the store, and so its tasks.
func TestDescribeWithoutEngine(t *testing.T) {
	t.Parallel()
	old := &state.Node{ID: "n1", Leaving: true, Description: swarm.NodeDescription{
		Hostname: "before", Engine: swarm.EngineDescription{
			EngineVersion: "28.5.2",
			Labels:        map[string]string{"disk": "ssd"},
		},
		Resources: swarm.Resources{NanoCPUs: 4e9, MemoryBytes: 8 << 30},
	}}
	s := &session{node: "n1", addr: "192.0.2.1"}
	now := swarm.NodeDescription{Hostname: "after"}
	state.SetProgram(&now, state.Program{Version: "v0.2.0", Level: 2})
	n := s.describe(old, Facts{Description: now})
	if p := state.ProgramOf(n.Description); p.Version != "v0.2.0" || p.Level != 2 {
		t.Errorf("an upgraded node without its engine runs %+v", p)
	}
	if d := n.Description; d.Resources.NanoCPUs != 4e9 || d.Engine.Labels["disk"] != "ssd" || d.Hostname != "after" {
		t.Errorf("described as %+v", d)
	}
	if n.Leaving {
		t.Error("a node that is back is still leaving")
	}
	if n.Status.State != swarm.NodeStateReady {
		t.Errorf("a node whose engine answers is %s", n.Status.State)
	}
	n = s.describe(old, Facts{Description: now, EngineError: "connection refused"})
	if n.Status.State != swarm.NodeStateDisconnected ||
		n.Status.Message != "its container engine does not answer: connection refused" || !n.Answers() {
		t.Errorf("a node without its engine is %+v", n.Status)
	}
	n = s.describe(old, Facts{Description: now, StartError: "forbidden"})
	if n.Status.State != swarm.NodeStateDisconnected || n.Status.Message != "no container can start there: forbidden" {
		t.Errorf("a node that can start no container is %+v", n.Status)
	}
	full := swarm.NodeDescription{Engine: swarm.EngineDescription{EngineVersion: "28.5.2"}}
	n = s.describe(old, Facts{Description: full, Leaving: true, StartError: "forbidden"})
	if n.Description.Resources.NanoCPUs != 0 || !n.Leaving || n.Status.State != swarm.NodeStateReady {
		t.Errorf("the engine's description is ignored: %+v", n)
	}
}
