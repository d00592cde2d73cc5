package dataplane

import (
	"cmp"
	"context"
	"maps"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/budget"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/gcpolicy"
	"github.com/meshswarm/meshswarm/internal/usage"
)

// budgetPause is the least time between two looks at the budget.
const budgetPause = 50 * time.Millisecond

// newBudget returns the budget that suits the limits of this process.
func newBudget() *budget.Account {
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
	logged := map[loggedShortage]time.Time{}
	for ctxtime.Sleep(ctx, budgetPause) == nil {
		select {
		case <-p.Budget.Changed():
		case <-ctx.Done():
			return
		}
		state := p.Budget.State()
		gcpolicy.CountTraffic(state.Used, state.Size)
		p.logRefusals(state, logged)
	}
}

type loggedShortage struct {
	service string
	cause   budget.Cause
}

// logRefusals writes a line a minute for each service and cause. logged has when it last did.
func (p *Plane) logRefusals(state budget.Report, logged map[loggedShortage]time.Time) {
	maps.DeleteFunc(logged, func(_ loggedShortage, at time.Time) bool { return time.Since(at) > time.Minute })
	for _, s := range state.Shortages {
		key := loggedShortage{s.Service, s.Cause}
		isDrop := !s.Client.IsValid() && s.Cause != budget.NoPorts
		if _, recently := logged[key]; recently || isDrop {
			continue
		}
		logged[key] = time.Now()
		if s.Cause == budget.NoPorts {
			p.logNoPorts(s)
			continue
		}
		p.cfg.Settings.Logger.Warn("refuse traffic: a share of the memory budget or of the file descriptors is used up",
			"service", p.serviceName(s.Service), "cause", s.Cause, "addr", s.Client,
			"used", state.Used, "budget", state.Size, "free_files", p.Budget.FreeFiles())
	}
}

func (p *Plane) logNoPorts(s budget.Shortage) {
	attrs := []any{"service", p.serviceName(s.Service), "cause", s.Cause}
	if s.Destination.IsValid() {
		attrs = append(attrs, "addr", s.Destination)
	}

	p.cfg.Settings.Logger.Warn("no source port is free: reuse connections, or widen net.ipv4.ip_local_port_range",
		attrs...)
}

// serviceName returns the name of a service that this node has a port or a task of, and otherwise its ID.
func (p *Plane) serviceName(id string) string {
	assigned := p.Assignments.Get()
	for _, t := range assigned.Tasks {
		if t.Task.ServiceID == id {
			return t.Task.ServiceName
		}
	}
	return cmp.Or(assigned.Services[id].Name, id)
}
