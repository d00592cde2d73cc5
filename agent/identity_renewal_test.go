package agent

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/secrets"
)

// The only manager has signed its certificate with a clock that was 100 days ahead.
func TestManagerStartsAfterItsClockWasAhead(t *testing.T) {
	s := lostManager(t).settings
	id, err := secrets.LoadIdentity(s.Path(datadir.Certs), nil)
	if err != nil {
		t.Fatal(err)
	}
	seal, err := secrets.NewSealer(id.StorageKeys()...)
	if err != nil {
		t.Fatal(err)
	}
	found, err := raft.Salvage(s.Path(datadir.Raft), seal)
	if err != nil {
		t.Fatal(err)
	}

	key, csr, err := secrets.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	view, future := found.Store.View(), time.Now().AddDate(0, 0, 100)
	node := view.Node(id.NodeID())
	signed, err := dispatch.Sign(t.Context(), view.Cluster(), nil, csr, node.ID, node.Role, future)
	if err != nil {
		t.Fatal(err)
	}
	early, err := id.Renewed(signed.Cert, key)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := resume(t.Context(), s, config.Stored{RaftMember: true}, early); err != nil {
		t.Fatalf("it does not start: %v", err)
	}
	saved, err := secrets.LoadIdentity(s.Path(datadir.Certs), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, at := range []time.Time{time.Now(), early.Expiry()} {
		if err := saved.CheckTime(at); err != nil {
			t.Errorf("its new certificate: %v", err)
		}
	}
}
