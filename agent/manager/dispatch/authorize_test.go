package dispatch

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

func TestAuthorizer(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	f.addNode("worker", swarm.NodeRoleWorker)
	f.addNode("manager", swarm.NodeRoleManager)
	f.addNode("demoted", swarm.NodeRoleManager)
	change(f, f.store.View().Node("demoted"), func(n *state.Node) { n.Spec.Role = swarm.NodeRoleWorker })
	f.addNode("past", swarm.NodeRoleWorker)  // still has a manager's certificate
	f.addNode("again", swarm.NodeRoleWorker) // has a newer one than this store: this manager is behind
	expiry := time.Now().Add(time.Hour)
	change(f, f.store.View().Node("past"), func(n *state.Node) { n.CertExpiry = expiry })
	change(f, f.store.View().Node("again"), func(n *state.Node) { n.CertExpiry = expiry.Add(-time.Minute) })
	change(f, f.store.View().Cluster(), func(c *state.Cluster) {
		c.RemovedNodes = map[string]time.Time{"removed": time.Now()}
	})
	full := NewAuthorizer(f.store, func(string) int { return 0 }, nil)
	empty := NewAuthorizer(state.New(), func(string) int { return 0 }, nil)
	for _, tt := range []struct {
		a      *Authorizer
		node   string
		access rpc.Access
		want   error
	}{
		{full, "worker", rpc.AccessMember, nil},
		{full, "manager", rpc.AccessMember, nil},
		{full, "manager", rpc.AccessManager, nil},
		{full, "manager", rpc.AccessRaft, nil},
		{full, "demoted", rpc.AccessMember, nil},
		{full, "demoted", rpc.AccessManager, nil}, // until it has transferred its leadership
		{full, "demoted", rpc.AccessRaft, nil},
		{full, "past", rpc.AccessManager, rpc.ErrForbidden},
		{full, "past", rpc.AccessRaft, rpc.ErrForbidden},
		{full, "again", rpc.AccessManager, rpc.ErrForbidden},
		{full, "again", rpc.AccessRaft, nil},
		{full, "removed", rpc.AccessMember, rpc.ErrRemoved},
		{full, "removed", rpc.AccessRaft, rpc.ErrRemoved},
		{full, "stranger", rpc.AccessMember, rpc.ErrUnknownNode},
		{full, "stranger", rpc.AccessManager, rpc.ErrUnknownNode},
		{full, "stranger", rpc.AccessRaft, nil},
		{empty, "manager", rpc.AccessRaft, nil},
		{empty, "manager", rpc.AccessMember, rpc.ErrUnavailable},
	} {
		peer := secrets.Peer{
			NodeID:  tt.node,
			SwarmID: secretstest.SwarmID,
			Role:    secrets.RoleManager,
			Expiry:  expiry,
		}
		if err := tt.a.Allowed(peer, tt.access); !errors.Is(err, tt.want) {
			t.Errorf("%s as %s: %v, want %v", tt.node, tt.access, err, tt.want)
		}
	}
}

// The connections of nodes that are removed or demoted are closed, and no others.
func TestAuthorizerDisconnects(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	for _, id := range []string{"a", "b", "c"} {
		f.addNode(id, swarm.NodeRoleManager)
	}
	change(f, f.store.View().Cluster(), func(c *state.Cluster) {
		c.RemovedNodes = map[string]time.Time{"y": time.Now()}
	})
	var mu sync.Mutex
	cut := map[string]int{}
	a := NewAuthorizer(f.store, func(id string) int {
		mu.Lock()
		defer mu.Unlock()
		cut[id]++
		return 1
	}, nil)
	f.run("authorizer", a.Run)
	has := func(ids ...string) func() bool {
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			for _, id := range ids {
				if cut[id] == 0 {
					return false
				}
			}
			return true
		}
	}
	polltest.Until(t, "it follows the store", has("y"))
	f.propose(state.Op{Action: state.Delete, Object: f.store.View().Node("a")})
	change(f, f.store.View().Node("b"), func(n *state.Node) { n.Role = swarm.NodeRoleWorker })
	polltest.Until(t, "the removed and the demoted node", has("a", "b"))
	change(f, f.store.View().Cluster(), func(c *state.Cluster) {
		c.RemovedNodes = map[string]time.Time{"x": time.Now()}
	})
	polltest.Until(t, "the removed node", has("x"))
	if has("c")() {
		t.Error("the connections of another manager were closed")
	}
}
