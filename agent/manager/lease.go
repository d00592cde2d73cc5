package manager

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/volume/lease"
	"github.com/meshswarm/meshswarm/state"
)

// leases is the leader's end of the leases of volume sets. The leader renews a holder's lease with a promise that no
// other node takes over for some time. Package lease has the protocol.
type leases struct {
	// promises are those of the present term; nil while this manager does not lead.
	promises atomic.Pointer[lease.Promises]
}

// lead keeps the promises of one term, until ctx ends.
func (l *leases) lead(ctx context.Context, now func() lease.Time) error {
	l.promises.Store(lease.NewPromises(now))
	<-ctx.Done()
	l.promises.Store(nil)
	return nil
}

// Lease asks the leader to renew leases, or, for the target of a failover, how long the old holder's lease still runs.
// It calls all managers at once, so that a manager that has just died does not use up the time.
func (c Client) Lease(ctx context.Context, q lease.Question) (lease.Answer, error) {
	type result struct {
		lease.Answer
		err error
	}
	results := make(chan result, len(c.Managers))
	for _, addr := range c.Managers {
		go func() {
			var r result
			r.err = c.RPC.Call(ctx, addr, rpc.PathLease, q, &r.Answer)
			results <- r
		}()
	}
	last := result{err: errors.New("no manager is known")}
	for range c.Managers {
		last = <-results
		if last.err == nil {
			break
		}
	}
	return last.Answer, last.err
}

// serveLease answers rpc.PathLease. It relies on onLeader, which has verified the leadership after the request arrived.
func (c *Cluster) serveLease(_ context.Context, node string, r *http.Request) (any, error) {
	var q lease.Question
	if err := rpc.ReadJSON(r, &q); err != nil {
		return nil, err
	}
	promises := c.leases.promises.Load()
	if promises == nil {
		return nil, state.ErrNotLeader
	}
	if q.Change == "" {
		return promises.Give(q, func(id string, epoch uint64) bool {
			s := c.store.View().VolumeSet(id)
			return s != nil && s.Renewable(node, epoch)
		}), nil
	}
	left, ok := promises.Left(q.Set, func() (time.Duration, bool) {
		s := c.store.View().VolumeSet(q.Set)
		if s == nil || s.Change == nil || s.Change.ID != q.Change {
			return 0, false
		}
		failsOverToNode := s.Change.To == node && s.Change.Kind == state.ChangeFailover
		if !failsOverToNode {
			return 0, false
		}
		return s.Obeyed.Wait, true
	})
	if !ok {
		return nil, rpc.ErrNotFound.With("this node is not the target of such a failover")
	}
	return lease.Answer{Left: left}, nil
}
