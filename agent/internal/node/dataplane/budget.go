package dataplane

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/agent/internal/node/usage"
	"github.com/meshswarm/meshswarm/internal/lib/budget"
	"github.com/meshswarm/meshswarm/internal/lib/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lib/gcpolicy"
)

// budgetPause is the least time between two looks at the budget.
const budgetPause = 50 * time.Millisecond

// newBudget returns the budget that suits the limits of this process.
func newBudget() *budget.Budget {
	b := budget.ForMemory(usage.OwnMemory(os.DirFS("/")).Total)
	var open unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &open) != nil {
		return b
	}
	return b.WithFileLimit(open.Cur)
}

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
			warn.Do(func() { p.logShortages(state) })
		}
	}
}

func (p *Plane) logShortages(state budget.State) {
	services := p.Assignments.Get().Services
	for _, s := range state.Shortages {
		if s.Client.IsValid() {
			p.cfg.Settings.Logger.Warn("refuse traffic: the memory budget, or a client's share, is used up",
				"addr", s.Client, "used", state.Used, "budget", state.Size, "service", services[s.Service].Name,
				"cause", s.Cause)
		}
	}
}
