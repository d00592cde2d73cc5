package volumeset

import (
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The usual wait of a failover assumes that the keeper has watched the holder fail. A keeper that was down itself has
// not: the holder may have served long after the keeper went down, and may just be the last to boot.

// outageWait is how long a keeper that has crashed waits for the holder, from its own return.
const outageWait = 15 * time.Minute

// lastHeard returns the last instant at which the holder is known to have been alive.
func (p *Planner) lastHeard(s *state.VolumeSet) time.Time {
	holder := p.View.Node(s.Holder)
	switch {
	case holder.Answers():
		return p.Now
	case len(s.Contacts) > 0:
		// A holder that fails together with the leader is marked as down only when there is a leader again.
		heard := later(s.Copy(s.Holder).Taken, s.Status.Served)
		for _, c := range s.Contacts {
			heard = later(heard, c.Heard)
		}
		if !heard.IsZero() {
			return heard
		}
	}
	if holder == nil || holder.Down.IsZero() {
		return p.Now
	}
	return holder.Down
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// hasAllWrites reports whether a keeper can restore the final snapshot of a holder that has shut down cleanly.
func (p *Planner) hasAllWrites(s *state.VolumeSet, keeper string) bool {
	return s.Status.Stopping && s.HasFinal(p.newestFor(s, keeper).Node)
}

// awaitsHolder returns why a keeper must not take over when the usual wait ends, but waits for the holder, or "".
func (p *Planner) awaitsHolder(s *state.VolumeSet, keeper string) string {
	holder := p.name(s.Holder)
	switch {
	case p.hasAllWrites(s, keeper):
		return ""
	case s.Status.Stopping:
		return "lacks the last writes, which " + holder + " could not send when it was stopped"
	case p.View.Node(s.Holder) == nil: // a user has given it up
		return ""
	case p.isReturning(s):
		return "waits for " + holder + ", which has just answered again"
	}
	i := slices.IndexFunc(s.Contacts, func(c state.KeeperContact) bool { return c.Node == keeper })
	if i < 0 || s.Contacts[i].Restart == "" || p.anyStayedUp(s) {
		return ""
	}
	contact := s.Contacts[i]
	if contact.Orderly {
		return "may lack the last writes, because it was stopped, too, and waits for " + holder + " to return"
	}
	until := contact.Since.Add(outageWait)
	if p.due(until) {
		return ""
	}
	return "may lack the last writes, because it has crashed, too, and waits for " + holder + " until " +
		until.UTC().Format("15:04:05 MST")
}

// isReturning reports whether a keeper that was down has just heard from the holder. The usual wait then begins anew,
// so that the holder can reach the leader, too, and send its last writes.
func (p *Planner) isReturning(s *state.VolumeSet) bool {
	return slices.ContainsFunc(s.Contacts, func(c state.KeeperContact) bool {
		return c.Restart == "" && !p.due(c.Since.Add(s.Policy.Failover))
	})
}

// anyStayedUp reports whether a keeper with a copy has run ever since it last heard from the holder.
func (p *Planner) anyStayedUp(s *state.VolumeSet) bool {
	return slices.ContainsFunc(s.Contacts, func(c state.KeeperContact) bool {
		return c.Restart == "" && s.Copy(c.Node).Snapshot != "" && p.View.Node(c.Node).Answers()
	})
}

// announceWait records during the usual wait that no failover will follow it.
func (p *Planner) announceWait(s *state.VolumeSet) {
	var why []reason.Message
	for _, n := range p.keepers(s) {
		no := p.awaitsHolder(s, n.ID)
		if n.Status.State == swarm.NodeStateDown {
			no = unavailable(n)
		}
		if no != "" {
			why = append(why, reason.Sprintf("%s %s", n.Name(), no))
		} else if n.Answers() {
			return
		}
	}
	if len(why) > 0 {
		p.problem(s, noFailover, reasons(why, ""))
	}
}

// calledOff returns why an automatic failover has to end after all, or "". A keeper that has just started may be chosen
// before its report arrives, but that report comes no later than the news that it has restored the volumes.
func (p *Planner) calledOff(s *state.VolumeSet) string {
	c := s.Change
	if c.Kind != state.ChangeFailover || c.ByHand || c.Final {
		return ""
	}
	if holder := p.View.Node(s.Holder); holder == nil || holder.Disk.Err != "" {
		return ""
	}
	if why := p.awaitsHolder(s, c.To); why != "" {
		return "node " + p.name(c.To) + " " + why
	}
	return ""
}
