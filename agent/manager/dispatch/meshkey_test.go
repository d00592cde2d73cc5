package dispatch

import (
	"bytes"
	"encoding/base64"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// Nodes change their mesh keys one at a time, and no other node can claim a node's next key.
func TestNextMeshKey(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk := newClock()
	// With this timeout no node counts as silent.
	m := f.startManager("m1", func(c *Config) { c.Clock, c.Timeout = clk, time.Hour }).lead()
	key := func(n byte) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{n}, meshKeySize)) }
	open := func(id string, facts Facts) *rawSession {
		t.Helper()
		r := m.raw(id)
		r.send(upMessage{Facts: &facts})
		return r
	}
	next := func(id string) string { return f.store.View().Node(id).Mesh.NextKey }
	for _, id := range []string{"a", "b"} {
		f.addNode(id, swarm.NodeRoleWorker)
	}
	a := open("a", Facts{MeshKey: key(1), NextMeshKey: key(2)})
	polltest.Until(t, "a begins", func() bool { return next("a") == key(2) })
	b := open("b", Facts{MeshKey: key(3), NextMeshKey: key(4)})
	f.becomes("b", swarm.NodeStateReady)
	if got := next("b"); got != "" {
		t.Errorf("b changes its key at the same time")
	}
	a.send(upMessage{Facts: &Facts{MeshKey: key(2)}})
	polltest.Until(t, "a's new key", func() bool {
		return next("a") == "" && f.store.View().Node("a").Mesh.PublicKey == key(2)
	})
	b.send(upMessage{Facts: &Facts{MeshKey: key(3), NextMeshKey: key(4)}})
	polltest.Until(t, "b begins", func() bool { return next("b") == key(4) })

	// b never finishes. a has to wait only for a limited time.
	ask := func(hostname string) {
		a.send(upMessage{
			Facts: &Facts{MeshKey: key(2), NextMeshKey: key(5), Description: swarm.NodeDescription{Hostname: hostname}},
		})
		polltest.Until(t, hostname, func() bool { return f.store.View().Node("a").Description.Hostname == hostname })
	}
	ask("first")
	if next("a") != "" || next("b") != key(4) {
		t.Error("b has no time to change its key")
	}
	clk.advance(maxKeyChange + time.Second)
	ask("later")
	if next("a") != key(5) || next("b") != "" {
		t.Errorf("after %v a still waits for b", maxKeyChange)
	}
}
