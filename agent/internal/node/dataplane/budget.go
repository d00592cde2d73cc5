package dataplane

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lib/gcpolicy"
)

// budgetPause is the least time between two looks at the budget.
const budgetPause = 50 * time.Millisecond

// watchBudget tells the garbage collector how much memory traffic uses, and logs when the memory budget refuses
// traffic, until ctx ends.
func (p *Plane) watchBudget(ctx context.Context) {
	defer gcpolicy.CountTraffic(0, p.Budget.Size())
	warn := rate.Sometimes{Interval: time.Minute}
	for seen := uint64(0); ctxtime.Sleep(ctx, budgetPause) == nil; {
		select {
		case <-p.Budget.Changed():
		case <-ctx.Done():
			return
		}
		state := p.Budget.State()
		gcpolicy.CountTraffic(state.Used, state.Size)
		if state.Refusals > seen {
			seen = state.Refusals
			warn.Do(func() {
				p.cfg.Settings.Logger.Warn("refuse traffic: the memory budget, or a client's share, is used up",
					"addr", state.Refused, "used", state.Used, "budget", state.Size)
			})
		}
	}
}
