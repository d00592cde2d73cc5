package dispatch

import (
	"bytes"
	"encoding/base64"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// TestRefusals: a node can neither report on another node's tasks, nor get their secrets, nor claim its key. The
// metrics count each attempt, and the log mentions them without filling up.
func TestRefusals(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	var out syncBuffer
	reg := prometheus.NewRegistry()
	m := f.startManager("m1", func(c *Config) {
		c.Logger, c.Registry = slog.New(slog.NewTextHandler(&out, nil)), reg
	}).lead()
	key := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, meshKeySize))
	f.addNode("victim", swarm.NodeRoleWorker)
	change(f, f.store.View().Node("victim"), func(n *state.Node) {
		n.Mesh.PublicKey, n.Status.State = key, swarm.NodeStateDown
	})
	f.addTask("victims", "victim", swarm.TaskStateRunning)
	evil := f.startNode("evil", m)
	f.becomes("evil", swarm.NodeStateReady)

	const tries = 50
	for range tries {
		req := ContentRequest{TaskID: "victims", Kind: state.KindSecret, ID: "s"}
		if c, err := evil.client.Content(t.Context(), req); err == nil {
			t.Fatalf("got %d bytes", len(c.Data))
		}
	}
	evil.client.Report("victims", swarm.TaskStatus{State: swarm.TaskStateFailed})
	refused := func(what string) int {
		t.Helper()
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, fam := range families {
			if fam.GetName() != "meshswarm_dispatch_refused_total" {
				continue
			}
			for _, c := range fam.GetMetric() {
				if c.GetLabel()[0].GetValue() == what {
					return int(c.GetCounter().GetValue())
				}
			}
		}
		return 0
	}
	polltest.Until(t, "refused status", func() bool { return refused("status") == 1 })
	if st := f.store.View().Task("victims").Status.State; st != swarm.TaskStateRunning {
		t.Errorf("the victim's task became %s", st)
	}
	if n := refused("content"); n < tries {
		t.Errorf("%d requests for content refused, want %d or more", n, tries)
	}
	evil.stop()
	r := m.raw("evil")
	r.send(upMessage{Facts: &Facts{MeshKey: key}})
	r.ends("the victim's mesh key")
	if n := refused("mesh_key"); n != 1 {
		t.Errorf("%d claims of a mesh key refused", n)
	}
	log := out.String()
	n := strings.Count(log, "asked for a secret") // one in ten seconds
	if n == 0 || n > tries/10 || strings.Count(log, "\n") > 20 {
		t.Errorf("log:\n%s", log)
	}
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func TestClip(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		in   string
		n    int
		want string
	}{
		{"fine", 4, "fine"},
		{"naïve", 3, "na…"},
		{"\x1b[2Jgone\r\n", 100, " [2Jgone  "},
		{"a\xffb", 100, "ab"},
		{"\u009b31m", 100, " 31m"},
	} {
		if got := reason.Clip(tt.in, tt.n); got != tt.want {
			t.Errorf("clip(%q, %d) = %q, want %q", tt.in, tt.n, got, tt.want)
		}
	}
}

// TestAbsentNodes: a join token is not enough to fill the store with nodes that do not exist.
func TestAbsentNodes(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	for i := range maxAbsent {
		id := state.NewID()
		f.create(&state.Node{
			ID:     id,
			Role:   swarm.NodeRoleWorker,
			Status: swarm.NodeStatus{State: swarm.NodeStateDown, Addr: "127.0.0.1"},
		})
		if i == maxAbsent-2 {
			if err := joinError(t, m.addr, f.tokens.Worker); err != nil {
				t.Fatalf("after %d absent nodes: %v", i+1, err)
			}
		}
	}
	if err := joinError(t, m.addr, f.tokens.Worker); !errors.Is(err, rpc.ErrTooMany) {
		t.Errorf("one node too many: %v", err)
	}
}
