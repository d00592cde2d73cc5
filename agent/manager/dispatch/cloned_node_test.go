package dispatch

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
)

// runAt runs a client of n1 with an address, and returns the result of its Run.
func runAt(t *testing.T, m *manager, addr string) (n *node, ended <-chan error) {
	t.Helper()
	n = &node{}
	var err error
	if n.client, err = NewClient(ClientConfig{
		RPC:      m.rpcClient(secretstest.Identity(t, m.authority, "n1", secrets.RoleWorker)),
		Managers: func() []string { return []string{m.addr} },
		Facts:    func() Facts { return Facts{Addr: addr, ControlAddr: addr + ":2377"} },
		Handler:  n,
		Timeout:  time.Minute,
	}); err != nil {
		t.Fatal(err)
	}
	result := make(chan error, 1)
	n.stop = m.run("client at "+addr, func(ctx context.Context) error { result <- n.client.Run(ctx); return nil })
	return n, result
}

func TestCloneIsRefused(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	status := func() swarm.NodeStatus { return f.store.View().Node("n1").Status }
	original, _ := runAt(t, m, "192.0.2.1")
	polltest.Until(t, "the original", func() bool { return status().Addr == "192.0.2.1" })
	term, _ := m.dispatcher.current()
	first := term.session("n1")

	_, ended := runAt(t, m, "192.0.2.2")
	select {
	case err := <-ended:
		if !errors.Is(err, ErrClone) || !strings.Contains(err.Error(), "192.0.2.1") {
			t.Errorf("the clone: %v", err)
		}
	case <-time.After(time.Minute):
		t.Fatal("the clone is not refused")
	}
	polltest.Until(t, "both addresses", func() bool {
		return strings.Contains(status().Message, "at 192.0.2.1, and a copy at 192.0.2.2")
	})
	if err := m.dispatcher.CheckControlAddr(t.Context(), "n1", "192.0.2.2:2377"); !errors.Is(err, ErrClone) {
		t.Errorf("the clone's control address: %v", err)
	}
	if err := m.dispatcher.CheckControlAddr(t.Context(), "n1", "192.0.2.1:2377"); err != nil {
		t.Errorf("the original's control address: %v", err)
	}
	if term.session("n1") != first {
		t.Error("the original has lost its session")
	}

	original.stop()
	runAt(t, m, "192.0.2.3")
	polltest.Until(t, "a restart elsewhere",
		func() bool { return status().Addr == "192.0.2.3" && status().Message == "" })
}

// The session from a node's old address stays open, and is silent.
func TestMovedNodeIsNoClone(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	m := f.startManager("m1").lead()
	f.addNode("n1", swarm.NodeRoleWorker)
	old := m.raw("n1")
	runAt(t, m, "192.0.2.2")
	old.ends("the old session")
	polltest.Until(t, "the new address", func() bool { return f.store.View().Node("n1").Status.Addr == "192.0.2.2" })
}
