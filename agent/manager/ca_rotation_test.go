package manager

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/secrets/secretstest"
	"github.com/meshswarm/meshswarm/state"
)

// newCluster is the object of a swarm with this authority.
func newCluster(t *testing.T, a *secrets.Authority) *state.Cluster {
	t.Helper()
	key, err := a.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	return &state.Cluster{ID: secretstest.SwarmID, RootCert: a.CertPEM(), RootKey: key, RootID: a.ID()}
}

// A manager that starts with an expired certificate signs another one by the state on its disk.
func TestSignOffline(t *testing.T) {
	a := secretstest.Authority(t)
	id := secretstest.IdentityAt(t, a, "manager1", secrets.RoleManager, time.Now().Add(-30*time.Minute), time.Minute)
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	c := rafttest.NewCluster(t, 1, func(c *raft.Config) { c.Sealer = seal })
	c.Propose(state.Batch{Time: time.Now(), Ops: []state.Op{
		{Action: state.Create, Object: newCluster(t, a)},
		{Action: state.Create, Object: &state.Node{ID: "manager1", Role: swarm.NodeRoleManager}},
	}})
	if err := c.Kill(0); err != nil {
		t.Fatal(err)
	}
	next, err := SignOffline(t.Context(), nil, c.Managers[0].Dir, id)
	if err != nil {
		t.Fatal(err)
	}
	if err := next.CheckTime(time.Now()); err != nil || next.NodeID() != "manager1" ||
		next.Role() != secrets.RoleManager {
		t.Errorf("%v, %v", next, err)
	}
	if _, err := SignOffline(t.Context(), nil, t.TempDir(), id); err == nil {
		t.Error("signed without a state")
	}
}

func TestRotateCA(t *testing.T) {
	old := secretstest.Authority(t)
	c := newCluster(t, old)
	rotate := func(c *state.Cluster, cert, key []byte) error {
		return ChangeCA(t.Context(), nil, c, control.CAChange{Rotate: true, Cert: cert, Key: key})
	}
	if err := rotate(c, nil, nil); err != nil || c.Rotation == nil || c.RootID != old.ID() {
		t.Fatalf("a new authority: %v, %+v", err, c.Rotation)
	}
	first := c.Rotation.ID
	if err := rotate(c, nil, nil); err != nil || c.Rotation.ID == first {
		t.Errorf("another one instead: %v", err)
	}
	given := secretstest.Authority(t)
	key, err := given.KeyPEM()
	if err != nil {
		t.Fatal(err)
	}
	if err := rotate(c, given.CertPEM(), key); err != nil || c.Rotation.ID != given.ID() {
		t.Errorf("a given one: %v", err)
	}
	cross := string(c.Rotation.Cross)
	if err := rotate(c, given.CertPEM(), key); err != nil || string(c.Rotation.Cross) != cross {
		t.Errorf("the same again begins anew: %v", err)
	}
	if err := rotate(c, old.CertPEM(), key); err == nil || !strings.Contains(err.Error(), "key mismatch") {
		t.Errorf("a key that does not fit: %v", err)
	}
	if err := rotate(c, old.CertPEM(), c.RootKey); err != nil || c.Rotation != nil {
		t.Errorf("the present one calls it off: %v", err)
	}
}
