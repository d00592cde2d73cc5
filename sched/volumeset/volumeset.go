package volumeset

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// linger is how long the outcome of a move, or the name of a new fork, is kept at least: the command reads it, and
// nodes report their volumes.
const linger = time.Minute

// Filters gives the Planner the scheduler's rules about which nodes can run a service.
type Filters interface {
	// Refusal returns why a node could not run a task of each of the services, or nothing. It ignores whether the node
	// is available, and, unless room is set, the resources that its other tasks use.
	Refusal(n *state.Node, services []*state.Service, room bool) reason.Message
	// Satisfies reports whether a node satisfies constraints.
	Satisfies(n *state.Node, constraints []string) bool
}

// Planner decides about the sets of one view. It is for one goroutine and one call.
type Planner struct {
	View    state.View
	Now     time.Time
	NewID   func() string
	Filters Filters

	usage *state.Usage
	// replicas are by the ID of their node, and mounters by their Volumes. Of a service's replicas with the same
	// volumes, mounters has only the first.
	replicas, mounters map[string][]*state.Replica
	// leaving has, by their holder, the target of the unnamed sets that begin to move in this plan.
	leaving map[string]string
	plan    Plan
}

// Plan is what is due.
type Plan struct {
	// Batches has one batch for each changed set. The change of the set itself is the last in its batch.
	Batches [][]state.Op
	// Wake is when something is due without a change of the store; zero for never.
	Wake time.Time
	// Tasks is set if the next plan may depend on a change of a task.
	Tasks bool
}

// Plan returns the next step for every set, and the sets to create.
func (p *Planner) Plan() Plan {
	sets := p.View.VolumeSets()
	if len(sets) == 0 && !p.mayNeedSet() {
		return Plan{}
	}
	p.indexReplicas()
	p.leaving = map[string]string{}
	taken := map[string]bool{}
	sets, inPlace := p.splitInPlace(sets)
	for _, old := range sets {
		s := old.Clone()
		ops := p.step(s, taken)
		p.guard(s)
		p.recordUse(s)
		s.SetReasons() // drops the entries of texts that are gone, whoever has removed them
		switch {
		case p.over(s):
			ops = append(ops, state.Op{Action: state.Delete, Object: old, Expected: old.Modified})
		case !state.SameJSON(old, s):
			ops = append(ops, state.Op{Action: state.Update, Object: s, Expected: old.Modified})
		}
		if len(ops) > 0 {
			p.plan.Batches = append(p.plan.Batches, ops)
		}
	}
	hasSet := func(volume string) bool { return p.View.VolumeSetOf(volume) != nil }
	for _, name := range slices.Sorted(maps.Keys(p.mounters)) {
		for _, r := range p.mounters[name] {
			isFree := !taken[name] && !slices.ContainsFunc(r.Volumes, hasSet)
			if isFree && replicaAsks(r) && hasAll(r.Node, r.Volumes) {
				p.create(p.newSet(r.Node, name, taken), taken)
			}
		}
	}
	p.planBackups(taken)
	p.planUnnamed(taken)
	p.planInPlace(inPlace)
	return p.plan
}

// create adds a new set to the plan.
func (p *Planner) create(s *state.VolumeSet, taken map[string]bool) {
	p.step(s, taken)
	p.guard(s)
	p.recordUse(s)
	p.plan.Batches = append(p.plan.Batches, []state.Op{{Action: state.Create, Object: s}})
}

// mayNeedSet reports whether a service, a drained node or the swarm's backup may call for a new set.
func (p *Planner) mayNeedSet() bool {
	return slices.ContainsFunc(p.View.Services(), asks) ||
		slices.ContainsFunc(p.View.Nodes(), hasKeptToMove) ||
		p.storeID() != ""
}

// step brings a set up to date. It returns the changes of other objects that must be committed with it.
func (p *Planner) step(s *state.VolumeSet, taken map[string]bool) (others []state.Op) {
	s.Problem = ""
	p.forgetGone(s)
	if n := p.View.Node(s.Holder); !s.Arriving && (n == nil || n.Status.State == swarm.NodeStateDown) {
		keepFormer(s)
	}
	if s.Change != nil { // the volumes and the terms of the lease stay as they are
		others = p.advance(s)
	}
	if s.Change != nil || len(s.Volumes) == 0 {
		return others
	}
	if s.Unnamed {
		return p.stepUnnamed(s)
	}
	before := state.Lease{Wait: s.Policy.Failover, Keepers: slices.Clone(s.Keepers)}
	p.adjustVolumes(s, taken)
	p.releaseVolumes(s)
	p.releaseKept(s)
	usedSwarmStore := s.Policy.OffSite == state.SwarmStore
	released := p.adjustPolicy(s)
	holder := p.View.Node(s.Holder)
	// While the volumes are not whole, no copy can be made, and the existing ones count all the more.
	hasVolumes := s.Arriving || hasAll(holder, s.Volumes)
	whole := holder.Answers() && !s.Behind() && hasVolumes
	isBeyondRecovery := holder == nil && !s.Arriving && len(s.Places()) == 0
	isSettled := whole && !s.Arriving && len(s.Former) == 0
	hasCopies := hasSnapshots(s) || len(s.Keepers) > 0
	dropsCopies := released && isSettled && hasCopies
	if len(s.Volumes) == 0 || isBeyondRecovery || dropsCopies {
		dissolve(s)
		return others
	}
	if whole {
		p.chooseKeepers(s)
	}
	s.Keepers = slices.DeleteFunc(s.Keepers, func(id string) bool { return p.View.Node(id) == nil })
	if before.Wait != s.Policy.Failover || !slices.Equal(before.Keepers, s.Keepers) {
		changeTerms(s)
	}
	if s.Policy.OffSite != "" || usedSwarmStore {
		s.OffSiteEnded = time.Time{}
	} else if s.Policy.Active() && s.Copy(state.OffSite).Snapshot != "" {
		s.OffSiteEnded = p.Now
	}
	s.Copies = slices.DeleteFunc(s.Copies, func(c state.VolumeCopy) bool {
		if c.Node == state.OffSite {
			return s.Policy.Active() && s.Policy.OffSite == ""
		}
		return c.Node != s.Holder && !slices.Contains(s.Keepers, c.Node)
	})
	if len(others) == 0 {
		others = p.react(s)
	}
	return others
}

// changeTerms notes that the lease has other terms. Until the holder confirms them, it may follow the old or the new.
func changeTerms(s *state.VolumeSet) {
	s.Terms++
	o := &s.Obeyed
	if o.Wait == 0 || s.Policy.Failover == 0 {
		o.Wait = 0
	} else {
		o.Wait = max(o.Wait, s.Policy.Failover)
	}
	o.Keepers = slices.DeleteFunc(o.Keepers, func(id string) bool { return !slices.Contains(s.Keepers, id) })
}

// forgetGone forgets removed nodes and removed forks.
func (p *Planner) forgetGone(s *state.VolumeSet) {
	s.Retired = slices.DeleteFunc(s.Retired, func(id string) bool { return p.View.Node(id) == nil })
	s.Former = slices.DeleteFunc(s.Former, func(f state.FormerHolder) bool { return p.View.Node(f.Node) == nil })
	s.Forks = slices.DeleteFunc(s.Forks, func(f state.Fork) bool {
		n := p.View.Node(f.Node)
		if n == nil {
			return true
		}
		return n.Volume(f.Volume) == nil && p.due(f.Time.Add(linger))
	})
}

// keepFormer makes the former holders keep their volumes as forks, because with the holder lost, those may be the best
// data that is left.
func keepFormer(s *state.VolumeSet) {
	for i := range s.Former {
		s.Former[i].Fork, s.Former[i].Final = true, ""
	}
}

// dissolve ends a set whose volumes are gone or need no copies. The nodes delete its snapshots; off-site ones stay.
func dissolve(s *state.VolumeSet) {
	retired := slices.Concat(s.Retired, s.Keepers, []string{s.Holder})
	slices.Sort(retired)
	*s = state.VolumeSet{
		ID: s.ID, Header: s.Header, Epoch: s.Epoch, Former: s.Former, Forks: s.Forks, Reasons: s.Reasons,
		Retired: slices.DeleteFunc(slices.Compact(retired), func(id string) bool { return id == "" }),
	}
}

// over reports whether nothing is left that a set has to remember.
func (p *Planner) over(s *state.VolumeSet) bool {
	isChanging := s.Change != nil || s.Arriving
	if s.Policy.Active() || isChanging || hasSnapshots(s) {
		return false
	}
	if len(s.Keepers)+len(s.Retired)+len(s.Former)+len(s.Forks) > 0 {
		return false
	}
	if s.Last != nil && !p.due(s.Last.Since.Add(linger)) {
		return false
	}
	return !p.awaited(s)
}

func hasSnapshots(s *state.VolumeSet) bool {
	return slices.ContainsFunc(s.Copies, func(c state.VolumeCopy) bool { return c.Snapshot != "" })
}

// due reports whether a time has come. If not, the plan wakes then.
func (p *Planner) due(at time.Time) bool {
	if at.After(p.Now) && (p.plan.Wake.IsZero() || at.Before(p.plan.Wake)) {
		p.plan.Wake = at
	}
	return !at.After(p.Now)
}

// setText stores a message in one of the set's fields, and its marks in the set's table.
func (p *Planner) setText(s *state.VolumeSet, field *string, m reason.Message) {
	*field = m.String()
	s.SetReasons(m)
}

// problem records what cannot be done, as text that follows the names of the volumes. As in reason.Sprintf, plain
// arguments are public. The last problem counts: the steps end with the most urgent.
func (p *Planner) problem(s *state.VolumeSet, format string, args ...any) {
	p.setText(s, &s.Problem, reason.Sprintf(format, args...))
}

// name returns a node's name for users.
func (p *Planner) name(id string) string {
	if n := p.View.Node(id); n != nil {
		return n.Name()
	}
	return id
}

// reasons joins what speaks against several nodes.
func reasons(list []reason.Message, none string) reason.Message {
	if len(list) > 3 {
		list = append(list[:3:3], reason.Sprintf("%d more", len(list)-3))
	}
	return cmp.Or(reason.Join(list, "; "), reason.Public(none))
}
