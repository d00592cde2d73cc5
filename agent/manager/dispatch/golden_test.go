package dispatch

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// The messages between nodes and leaders of released versions keep their meaning.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "up-message", goldentest.JSON[upMessage]())
	down := goldentest.Filled[downMessage]()
	down.Delta = &state.Delta{Seq: 7} // what is in it has golden files in state
	goldentest.CheckValue(t, "down-message", goldentest.JSON[downMessage](), down)
	goldentest.Check(t, "log-request", goldentest.JSON[LogRequest]())
	goldentest.Check(t, "volume-request", goldentest.JSON[state.VolumeRequest]())
	goldentest.Check(t, "volume-answer", goldentest.JSON[state.VolumeAnswer]())
	goldentest.Check(t, "content-request", goldentest.JSON[ContentRequest]())
	goldentest.Check(t, "renew-request", goldentest.JSON[renewRequest]())
	goldentest.Check(t, "renew-response", goldentest.JSON[renewResponse]())
	goldentest.CheckWords(t, map[string]any{
		"logs": kindLogs, "volumes": kindVolumes, "Meshswarm-Error": errorTrailer,
		"list": state.VolumesList, "create": state.VolumesCreate, "remove": state.VolumesRemove,
		"prune":   state.VolumesPrune,
		"release": state.VolumesRelease,
	})
}

// The updateEncoder writes JSON itself. It is the same as that of encoding/json.
func TestGoldenUpdate(t *testing.T) {
	want := goldentest.Filled[state.Delta]()
	want.Shares = 1
	text := packed(t, assign.Update{
		Index: want.Index, Full: want.Full, Shares: make([][]byte, want.Shares), Forget: want.Forget,
		Remove: want.Remove,
		Set: assign.Rows{
			Tasks: rowsOf(t, want.Set.Tasks), Networks: rowsOf(t, want.Set.Networks),
			Services:  rowsOf(t, want.Set.Services),
			Endpoints: rowsOf(t, want.Set.Endpoints), Nodes: rowsOf(t, want.Set.Nodes),
			VolumeSets: rowsOf(t, want.Set.VolumeSets),
		},
	})
	want.Seq = 1
	if d := cmp.Diff(treeOf(t, encoded(t, downMessage{Delta: &want})), treeOf(t, text)); d != "" {
		t.Error(d)
	}

	f := newSwarm(t)
	f.addNode("n1", swarm.NodeRoleWorker)
	f.addTask("t1", "n1", swarm.TaskStateAssigned)
	a := assign.NewAssigner()
	a.Start(f.store.View())
	u, ok := a.Subscribe("n1").Next(true)
	if !ok {
		t.Fatal("nothing to tell")
	}
	var m downMessage
	d := json.NewDecoder(bytes.NewReader(packed(t, u)))
	d.DisallowUnknownFields()
	if err := d.Decode(&m); err != nil || !m.Delta.Full || m.Delta.Set.Tasks["t1"].Task.ServiceName != "web" {
		t.Errorf("%+v, %v", m.Delta, err)
	}
}

// packed returns the one message with u, without its shares.
func packed(t *testing.T, u assign.Update) []byte {
	t.Helper()
	var sent []byte
	p := updateEncoder{send: func(messages ...[]byte) error { sent = messages[len(messages)-1]; return nil }}
	if err := p.encode(&u); err != nil {
		t.Fatal(err)
	}
	return sent
}

func rowsOf[V any](t *testing.T, rows map[string]V) [][]byte {
	t.Helper()
	text := encoded(t, rows)
	return [][]byte{text[1 : len(text)-1]}
}

func encoded(t *testing.T, v any) []byte {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func treeOf(t *testing.T, text []byte) (tree any) {
	t.Helper()
	if err := json.Unmarshal(text, &tree); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return tree
}

// The first byte of a content says whether it is a template.
func TestGoldenContent(t *testing.T) {
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.create(
		&state.Secret{ID: "s1", Spec: swarm.SecretSpec{Data: []byte("plain")}},
		&state.Config{ID: "c1", Spec: swarm.ConfigSpec{
			Data:       []byte("{{.Node}}"),
			Templating: &swarm.Driver{Name: "golang"},
		}},
		&state.Revision{ServiceID: "svc", Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretID: "s1"}},
			Configs: []*swarm.ConfigReference{{ConfigID: "c1"}},
		}}},
	)
	f.addNode("n1", swarm.NodeRoleWorker)
	f.addTask("t1", "n1", swarm.TaskStateRunning)
	client := f.rpcClient(secretstest.Identity(t, f.authority, "n1", secrets.RoleWorker))
	for req, want := range map[string]string{
		`{"TaskID":"t1","Kind":"secret","ID":"s1"}`: "\x00plain",
		`{"TaskID":"t1","Kind":"config","ID":"c1"}`: "\x01{{.Node}}",
	} {
		answer, err := client.Send(t.Context(), m.addr, rpc.PathContent, strings.NewReader(req), nil)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(answer)
		answer.Close()
		if err != nil || string(got) != want {
			t.Errorf("%s: %q, %v", req, got, err)
		}
	}
}
