package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Caller calls the control port of a manager (rpc.Client).
type Caller interface {
	Call(ctx context.Context, addr, path string, in, out any) error
}

// Client sends a node's requests to the leader, through any manager that answers. Each request is beside its handler.
type Client struct {
	RPC Caller
	// Managers are the control addresses to try.
	Managers []string
}

// call calls the managers in turn, and the leader if one names it. While they answer that there is no leader, it waits
// for the next one.
func (c Client) call(ctx context.Context, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	for {
		leaderless, err := c.callOnce(ctx, path, in, out)
		if !leaderless {
			return err
		}
		if ctxtime.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// callOnce calls each manager once; leaderless reports that this failed because there is no leader at the moment.
func (c Client) callOnce(ctx context.Context, path string, in, out any) (leaderless bool, err error) {
	err = errors.New("no manager is known")
	managers := c.Managers
	for i, tries := 0, len(managers)+2; i < len(managers) && i < tries; i++ {
		if err = c.RPC.Call(ctx, managers[i], path, in, out); err == nil {
			return false, nil
		}
		var refusal *rpc.Error
		if !errors.As(err, &refusal) {
			continue
		}
		if refusal.Code == codeRefused {
			return false, err
		}
		leaderless = leaderless || errors.Is(err, rpc.ErrNotLeader)
		if refusal.Leader != "" && !slices.Contains(managers, refusal.Leader) {
			managers = append(slices.Clone(managers), refusal.Leader)
		}
	}
	return leaderless, err
}

// LeaderSearch is the result of asking managers for their leader.
type LeaderSearch struct {
	Leader string // address of a leader with a majority; "" if none answers
	// Rejected is set if the swarm does not have this node as a manager any more.
	Rejected error
	// others: other managers answer, though none leads.
	others bool
}

// FindLeader asks all managers at once, and those that they name as leaders. The answer of this node itself, at self,
// counts only if it leads.
func (c Client) FindLeader(ctx context.Context, self string) (f LeaderSearch) {
	var (
		mu    sync.Mutex
		wg    sync.WaitGroup
		asked = map[string]bool{}
		ask   func(addr string)
	)
	ask = func(addr string) { // mu is held
		if addr == "" || asked[addr] {
			return
		}
		asked[addr] = true
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, leaderPatience+time.Second)
			defer cancel()
			var a leaderAnswer
			err := c.RPC.Call(ctx, addr, rpc.PathLeader, struct{}{}, &a)
			mu.Lock()
			defer mu.Unlock()
			var refusal *rpc.Error
			switch {
			case err == nil:
				f.Leader = cmp.Or(a.Addr, addr)
			case errors.Is(err, rpc.ErrRemoved), errors.Is(err, rpc.ErrForbidden), errors.Is(err, rpc.ErrUnknownNode):
				f.Rejected = fmt.Errorf("the manager at %s says: %w", addr, err)
			case errors.As(err, &refusal):
				f.others = f.others || addr != self
				ask(refusal.Leader)
			}
		})
	}
	mu.Lock()
	for _, addr := range c.Managers {
		ask(addr)
	}
	mu.Unlock()
	wg.Wait()
	return f
}

// AwaitLeader is like FindLeader, but waits out an election in progress.
func (c Client) AwaitLeader(ctx context.Context, self string, patience time.Duration) (f LeaderSearch) {
	for until := time.Now().Add(patience); ; {
		f = c.FindLeader(ctx, self)
		mayBeElecting := f.Leader == "" && f.Rejected == nil && f.others
		if !mayBeElecting || time.Now().After(until) {
			return f
		}
		if ctxtime.Sleep(ctx, electionLook) != nil {
			return f
		}
	}
}

// electionLook is how often AwaitLeader asks.
const electionLook = 200 * time.Millisecond
