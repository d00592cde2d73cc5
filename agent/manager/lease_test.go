package manager

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/raft/rafttest"
	"github.com/meshswarm/meshswarm/state"
)

// The leader promises only the holder at its epoch, nobody during a failover, and tells the target how long to wait.
func TestLeadersPromises(t *testing.T) {
	store := state.New()
	c := &Cluster{store: store, raft: soloQuorum{rafttest.NewProposer(store)}}
	set := &state.VolumeSet{ID: "s", Holder: "holder", Epoch: 2, Obeyed: state.Lease{Wait: time.Minute}}
	if err := c.commit(t.Context(), state.Op{Action: state.Create, Object: set}); err != nil {
		t.Fatal(err)
	}
	ask := func(node string, q lease.Question) (lease.Answer, error) {
		body, _ := json.Marshal(q)
		out, err := c.serveLease(t.Context(), node, httptest.NewRequest("POST", rpc.PathLease, bytes.NewReader(body)))
		a, _ := out.(lease.Answer)
		return a, err
	}
	promised := func(node string, epoch uint64) bool {
		a, _ := ask(node, lease.Question{Epochs: map[string]uint64{"s": epoch, "unknown": 1}})
		return len(a.Promised) > 0
	}
	if promised("holder", 2) {
		t.Error("a promise before the term has begun")
	}
	now := lease.Time(time.Hour)
	newTerm := func() { c.leases.promises.Store(lease.NewPromises(func() lease.Time { return now })) }
	newTerm()
	now += lease.Time(time.Hour)
	if promised("other", 2) || promised("holder", 1) || !promised("holder", 2) {
		t.Error("want a promise for the holder at its epoch, and no other")
	}
	claim := lease.Question{Set: "s", Change: "c"}
	if _, err := ask("keeper", claim); !errors.Is(err, rpc.ErrNotFound) {
		t.Errorf("before the failover the keeper gets %v", err)
	}

	set = store.View().VolumeSet("s").Clone()
	set.Change = &state.HolderChange{ID: "c", Kind: state.ChangeFailover, From: "holder", To: "keeper"}
	if err := c.commit(t.Context(), state.Op{Action: state.Update, Object: set, Expected: set.Modified}); err != nil {
		t.Fatal(err)
	}
	now += lease.Time(20 * time.Second)
	if promised("holder", 2) {
		t.Error("a promise during the failover")
	}
	if _, err := ask("other", claim); !errors.Is(err, rpc.ErrNotFound) {
		t.Errorf("another node than the target gets %v", err)
	}
	if a, err := ask("keeper", claim); err != nil || a.Left != 40*time.Second {
		t.Errorf("the target is to wait %v (%v), want the rest of the last promise", a.Left, err)
	}
	newTerm()
	if a, err := ask("keeper", claim); err != nil || a.Left != time.Minute {
		t.Errorf("a new leader has the target wait %v (%v), want the whole wait", a.Left, err)
	}
}

// leaseCaller is a manager that hangs, one that follows, and the leader.
type leaseCaller struct{}

func (leaseCaller) Call(ctx context.Context, addr, _ string, _, out any) error {
	switch addr {
	case "hangs":
		<-ctx.Done()
		return ctx.Err()
	case "follows":
		return rpc.NotLeader("leads")
	}
	out.(*lease.Answer).Promised = []string{"s"}
	return nil
}

func TestLeaseWaitsForNoDeadManager(t *testing.T) {
	c := Client{RPC: leaseCaller{}, Managers: []string{"hangs", "follows", "leads"}}
	if a, err := c.Lease(t.Context(), lease.Question{}); err != nil || len(a.Promised) != 1 {
		t.Errorf("%+v, %v", a, err)
	}
	c.Managers = []string{"follows"}
	if _, err := c.Lease(t.Context(), lease.Question{}); !errors.Is(err, rpc.ErrNotLeader) {
		t.Errorf("without the leader: %v", err)
	}
}
