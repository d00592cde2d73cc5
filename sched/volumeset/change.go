package volumeset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// noticed is about how long a node has been silent when it is marked as down.
	noticed = 2500 * time.Millisecond
	// The pauses after a change that has failed. The node that was its target waits three times as long, so that others
	// are tried first.
	retryDrain    = 20 * time.Second
	retryFailover = 3 * time.Second
	// jobWait is the age up to which a move lets the task of a job finish.
	jobWait = time.Minute
	// restoreRate is the bytes per second that a failover is expected to restore. A failover begins early enough to
	// have restored the volumes at the end of its wait.
	restoreRate = 64 << 20
	// maxSpared limits VolumeSet.Spared.
	maxSpared = 32
	// noFailover is the problem of a set whose holder is not replaced, with the reasons.
	noFailover = "gets no failover by itself: %s"
)

// Values for the fork argument of handOver: whether the former holders keep their volumes as forks.
const withForks, withoutForks = true, false

func (p *Planner) begin(s *state.VolumeSet, kind state.ChangeKind, to string) *state.HolderChange {
	s.Change = &state.HolderChange{
		ID: p.NewID(), Kind: kind, From: s.Holder, To: to, Phase: state.PhaseCopying, Started: p.Now, Since: p.Now,
	}
	if kind == state.ChangeFailover {
		s.Change.Phase, s.Change.Source = state.PhaseRestoring, to
	}
	return s.Change
}

// advance takes the next step of a move, failover or restore, or ends it after an error. Until the last step is
// committed, the old holder's volumes are authoritative. others has changes of other objects for the same batch.
func (p *Planner) advance(s *state.VolumeSet) (others []state.Op) {
	c := s.Change
	next := func(phase state.ChangePhase) { c.Phase, c.Done, c.Since = phase, false, p.Now }
	if why := p.obstacle(s); why != "" && c.Err == "" {
		p.setText(s, &c.Err, reason.Public(why))
	}
	switch {
	case c.Err != "":
		p.end(s)
		if replacing(c) && p.View.Node(c.To) != nil {
			return p.handOver(s, c.To, withoutForks) // no task starts until the holder has found all volumes
		}
	case c.Phase == state.PhaseStopping:
		p.plan.Tasks = true
		if !p.inUse(s) {
			next(state.PhaseFinishing)
		}
	case !c.Done:
	case c.Kind == state.ChangeFailover && !c.ByHand && !p.due(p.waitEnds(s)):
	case c.Kind == state.ChangeFailover && p.stillServes(s):
		p.plan.Tasks = true
	case c.Phase == state.PhaseCopying:
		p.plan.Tasks = true
		if !p.awaitsTask(s) {
			next(state.PhaseStopping)
		}
	default:
		if c.Snapshot != "" {
			Spare(s, c.Snapshot)
		}
		if c.Kind == state.ChangeFailover && s.Status.Stopping && s.HasFinal(c.Source) {
			c.Final = c.Final || c.Snapshot == s.Copy(c.Source).Snapshot
		}
		p.end(s)
		s.Epoch = max(s.Epoch, c.Epoch) + p.epochLead(s, c)
		others = p.handOver(s, c.To, c.Kind == state.ChangeFailover)
		if f := s.FormerOn(c.From); f != nil && c.Final {
			f.Final = c.Snapshot
		}
		return others
	}
	return nil
}

// replacing reports whether a change is a restore in place that may have removed volumes.
func replacing(c *state.HolderChange) bool {
	return c.Kind == state.ChangeRestore && c.Phase == state.PhaseFinishing
}

// stillServes reports whether a holder that answers, and that no lease stops, has neither fenced nor ended its tasks.
func (p *Planner) stillServes(s *state.VolumeSet) bool {
	to := s.Change.To
	if s.Holder == to || !unfenced(s, to) {
		return false
	}
	return p.View.Node(s.Holder).Answers() && !s.Status.Fenced && p.inUse(s)
}

func (p *Planner) end(s *state.VolumeSet) {
	s.Last, s.Change = s.Change, nil
	s.Last.Since = p.Now
}

// Spare protects a snapshot from the retention.
func Spare(s *state.VolumeSet, snapshot string) {
	if !slices.Contains(s.Spared, snapshot) {
		s.Spared = append(s.Spared[max(0, len(s.Spared)+1-maxSpared):], snapshot)
	}
}

// obstacle returns why a change cannot go on, or "". The text is public.
func (p *Planner) obstacle(s *state.VolumeSet) string {
	c := s.Change
	from, to := p.View.Node(c.From), p.View.Node(c.To)
	isMove := c.Kind == state.ChangeMove
	isAutoFailover := c.Kind == state.ChangeFailover && !c.ByHand
	switch {
	case to == nil, isMove && from == nil:
		return "one of its nodes was removed"
	case replacing(c) && !p.downFor(to, cmp.Or(s.Policy.Failover, keeperPatience)):
		// The old volumes may be gone, so the node goes on if it is back soon.
	case unavailable(to) != "":
		return "node " + to.Name() + " " + unavailable(to)
	case isMove && !ready(from):
		return "node " + from.Name() + " " + unavailable(from)
	case s.Behind() && (isMove || !c.ByHand):
		return "the managers were restored to an earlier state"
	case isMove && p.strayVolume(s, from) != "":
		return "its services have got the volume " + p.strayVolume(s, from) + " meanwhile, which has to move along"
	case isAutoFailover && ready(from) && from.Disk.Err == "":
		return "node " + from.Name() + " has returned in time"
	}
	return p.calledOff(s)
}

// inUse reports whether a task on the holder that mounts one of the volumes has not ended.
func (p *Planner) inUse(s *state.VolumeSet) bool {
	return slices.ContainsFunc(p.View.TasksByNode(s.Holder), func(t *state.Task) bool { return p.uses(t, s) })
}

// awaitsTask reports whether a move has to let a task finish while the others still serve. It waits for hooks, and for
// a while for jobs and one-off commands.
func (p *Planner) awaitsTask(s *state.VolumeSet) bool {
	return slices.ContainsFunc(p.View.TasksByNode(s.Holder), func(t *state.Task) bool {
		if !p.uses(t, s) {
			return false
		}
		if t.Hook && !t.OneOff {
			return true
		}
		return t.DesiredState == swarm.TaskStateComplete && !p.due(t.CreatedAt.Add(jobWait))
	})
}

// uses reports whether a task is assigned, has not ended, and mounts a volume of a set.
func (p *Planner) uses(t *state.Task, s *state.VolumeSet) bool {
	isAssigned := state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateAssigned)
	return isAssigned && !state.Terminal(t.Status.State) && Mounts(p.View, t, s)
}

// Mounts reports whether a task that has a node mounts a volume of a set.
func Mounts(v state.View, t *state.Task, s *state.VolumeSet) bool {
	if s.MovesWith(t) || len(s.KeptOf(t)) > 0 || s.UsedBy(t) {
		return true
	}
	r := v.Revision(t.ServiceID, t.SpecVersion)
	if r == nil {
		return false
	}
	var labels map[string]string
	if service := v.Service(t.ServiceID); service != nil {
		labels = service.Spec.Labels
	}
	var d swarm.NodeDescription
	if n := v.Node(t.NodeID); n != nil {
		d = n.Description
	}
	return slices.ContainsFunc(state.TaskVolumes(t, r.Spec.ContainerSpec, labels, d),
		func(name string) bool { return slices.Contains(s.Volumes, name) })
}

// handOver makes another node the holder. The old one has all snapshots, so it becomes the first keeper.
func (p *Planner) handOver(s *state.VolumeSet, to string, fork bool) (others []state.Op) {
	s.Keepers = slices.DeleteFunc(s.Keepers, func(id string) bool { return id == to })
	s.Former = slices.DeleteFunc(s.Former, func(f state.FormerHolder) bool { return f.Node == to })
	s.Retired = slices.DeleteFunc(s.Retired, func(id string) bool { return id == to })
	if fork {
		keepFormer(s)
	}
	if p.View.Node(s.Holder) != nil && s.Holder != to {
		s.Former = append(s.Former, state.FormerHolder{Node: s.Holder, Volumes: slices.Clone(s.Volumes), Fork: fork})
		if s.Policy.Active() || hasSnapshots(s) {
			s.Keepers = slices.Insert(s.Keepers, 0, s.Holder)
		}
	}
	for i, c := range s.Copies {
		if c.Following { // the WAL ends with its holder
			s.Copies[i].Following, s.Copies[i].WAL = false, c.UpTo(p.lastHeard(s))
		}
	}
	s.Holder = to
	s.Arriving = true
	s.Contacts = nil
	s.Status = state.HolderStatus{Size: s.Status.Size, Pause: s.Status.Pause, Every: s.Status.Every}
	s.Epoch = max(s.Epoch, s.Later) + 1
	s.Terms++
	// The new holder learns of its role and of these terms at once.
	s.Obeyed = state.Lease{Wait: s.Policy.Failover, Keepers: slices.Clone(s.Keepers)}
	isLost := func(l state.LostVolume) bool { return slices.Contains(s.Volumes, l.Name) }
	if !slices.ContainsFunc(p.View.Cluster().LostVolumes, isLost) {
		return nil
	}
	c := p.View.Cluster().Clone()
	c.LostVolumes = slices.DeleteFunc(c.LostVolumes, isLost)
	return []state.Op{{Action: state.Update, Object: c, Expected: c.Modified}}
}

// react begins the move or failover that the holder's state calls for, or records why there is none.
func (p *Planner) react(s *state.VolumeSet) (others []state.Op) {
	if s.Behind() {
		p.problem(s, "%s", p.behind(s))
		return nil
	}
	holder := p.View.Node(s.Holder)
	if holder.Answers() {
		isDraining := ready(holder) && drained(holder)
		switch {
		case s.Arriving:
		case holder.Disk.Err != "" && s.Policy.Failover > 0:
			p.failOver(s) // its lease is no longer renewed then, and the target waits for the end of that
		case ready(holder) && hasAll(holder, s.Volumes) && p.followSibling(s, holder):
		case isDraining && s.Replicated() && hasAll(holder, s.Volumes):
			p.drain(s)
		case s.Policy.Failover > 0 && !p.whyIncomplete(s).Empty():
			p.problem(s, noFailover, p.whyIncomplete(s))
		}
		return nil
	}
	if c := s.Last; s.Arriving && isCompletedMove(c) {
		// No task has used the moved volumes, and the old ones are still there. If both nodes are lost, the first to
		// return goes on.
		if f := s.FormerOn(c.From); f != nil && !f.Fork && p.View.Node(c.From).Answers() {
			p.setText(s, &c.Err, reason.Sprintf("node %s was lost", p.name(c.To)))
			c.Since = p.Now
			return p.handOver(s, c.From, withoutForks)
		}
	}
	if n := p.rejoined(s); holder == nil && n != nil {
		return p.adopt(s, n)
	}
	ahead := time.Duration(min(max(s.Status.Size, 0)/restoreRate, 3600)) * time.Second
	isLost := holder == nil || holder.Status.State == swarm.NodeStateDown
	switch {
	case s.Policy.Failover == 0 || !isLost:
	case p.isStopped(s): // nothing needs the volumes, and the holder may return before anything does
		p.problem(s, noFailover, "its stack is stopped")
	case holder == nil || !p.whyIncomplete(s).Empty() || p.due(p.waitEnds(s).Add(-ahead)):
		p.failOver(s)
	default:
		p.announceWait(s)
	}
	return nil
}

func isCompletedMove(c *state.HolderChange) bool {
	return c != nil && c.Kind == state.ChangeMove && c.Err == ""
}

func isFailedFailover(c *state.HolderChange) bool {
	return c != nil && c.Kind == state.ChangeFailover && c.Err != ""
}

// behind says what a user can do for a set that is Behind, as text that follows its name.
func (p *Planner) behind(s *state.VolumeSet) string {
	const text = "has changed nodes since the state to which the managers were restored"
	if on := p.others(s); len(on) > 0 {
		return fmt.Sprintf("%s, and is on %s: `meshswarm volume create --node %s %s` continues with that", text,
			strings.Join(on, ", "), on[0], s.Volumes[0])
	}
	return text + ": wait for the node that had it last, or continue from a copy with `meshswarm volume restore " +
		s.Volumes[0] + "`"
}

// adopt makes a node the holder with the volumes that it already has. Those may be empty or old, so all other data is
// preserved: the newest snapshots are spared, and the old holder makes forks.
func (p *Planner) adopt(s *state.VolumeSet, n *state.Node) (others []state.Op) {
	for _, c := range s.Copies {
		if c.Snapshot != "" {
			Spare(s, c.Snapshot)
		}
	}
	s.Last = nil
	return p.handOver(s, n.ID, withForks)
}

// waitEnds returns when a holder that is down will have been lost for the set's wait; zero for one that was removed.
func (p *Planner) waitEnds(s *state.VolumeSet) time.Time {
	if holder := p.View.Node(s.Holder); holder != nil {
		return holder.Down.Add(max(s.Policy.Failover, s.Obeyed.Wait) - noticed)
	}
	return time.Time{}
}

// rejoined returns a node that has the volumes of a removed holder: the same machine after it has joined again, or a
// node that a user has chosen. The former rests only on the node's own report, so the services must be allowed to run
// there: a holder receives their secrets.
func (p *Planner) rejoined(s *state.VolumeSet) *state.Node {
	for _, lost := range p.usage.Lost() {
		if !slices.Contains(s.Volumes, lost.Name) {
			continue
		}
		for _, h := range p.usage.Named(lost.Name) {
			l, n := lost.Lost, h.Node
			if !l.Is(n) || s.FormerOn(n.ID) != nil || !hasAll(n, s.Volumes) {
				continue
			}
			if n.ID == l.Chosen || p.cannotRun(s, n, ignoreRoom).Empty() {
				return n
			}
		}
	}
	return nil
}

// resting returns why a node is not tried yet after a change that has failed, or nothing.
func (p *Planner) resting(s *state.VolumeSet, node string, pause time.Duration) reason.Message {
	switch c := s.Last; {
	case c == nil || c.Err == "":
	case c.To == node && !p.due(c.Since.Add(3*pause)):
		return reason.Sprintf("has failed, and is tried again: %s", s.Reasons.Of(c.Err))
	case !p.due(c.Since.Add(pause)):
		return reason.Public("is tried in a moment")
	}
	return reason.Message{}
}

// drain moves a set off its drained holder, to a keeper if possible, because that has the snapshots.
func (p *Planner) drain(s *state.VolumeSet) {
	if why := p.leftBehind(s); !why.Empty() {
		p.problem(s, "stays on the drained node %s, with its tasks: %s", p.name(s.Holder), why)
		return
	}
	var why []reason.Message
	for _, n := range p.byNewestCopy(s) {
		no := cmp.Or(p.cannotHold(s, n), p.cannotKeep(s, n), p.resting(s, n.ID, retryDrain))
		if no.Empty() {
			p.begin(s, state.ChangeMove, n.ID)
			return
		}
		why = append(why, reason.Sprintf("%s %s", n.Name(), no))
	}
	p.plan.Tasks = true // one that ends may make room
	p.problem(s, "stays on the drained node %s, with its tasks: %s", p.name(s.Holder),
		reasons(why, "the swarm has no other node"))
}

// keepers returns the keepers: those with room for the volumes first, and of those the one with the newest copy.
func (p *Planner) keepers(s *state.VolumeSet) []*state.Node {
	return slices.DeleteFunc(p.byNewestCopy(s), func(n *state.Node) bool { return !slices.Contains(s.Keepers, n.ID) })
}

// byNewestCopy returns the nodes other than the holder: those with room for the volumes first, and then by newest copy.
func (p *Planner) byNewestCopy(s *state.VolumeSet) []*state.Node {
	nodes, heard := p.candidates(s), p.lastHeard(s)
	slices.SortStableFunc(nodes, func(a, b *state.Node) int {
		return s.Copy(b.ID).UpTo(heard).Compare(s.Copy(a.ID).UpTo(heard))
	})
	return lastOf(nodes, func(n *state.Node) bool { return spaceShortage(s, n) != "" })
}

// unfenced reports whether the holder could go on serving while a node takes over, because its lease does not depend on
// that node.
func unfenced(s *state.VolumeSet, node string) bool {
	return s.Obeyed.Wait == 0 || !slices.Contains(s.Obeyed.Keepers, node)
}

// newestFor returns the newest known copy that a keeper could restore. The keeper may find a newer one.
func (p *Planner) newestFor(s *state.VolumeSet, keeper string) state.VolumeCopy {
	newest, heard := s.Copy(keeper), p.lastHeard(s)
	for _, id := range s.Places() {
		isUsableStore := id == state.OffSite && s.OffSiteSecret != ""
		reachable := isUsableStore || p.View.Node(id).Answers()
		isNewer := s.HasFinal(id) || s.Copy(id).UpTo(heard).After(newest.UpTo(heard))
		if reachable && isNewer && !s.HasFinal(newest.Node) {
			newest = s.Copy(id)
		}
	}
	return newest
}

// failOver begins a failover, if the set has all data of its tasks, and a copy is new enough. If the holder has shut
// down cleanly, only its final snapshot is new enough.
func (p *Planner) failOver(s *state.VolumeSet) {
	if why := p.whyIncomplete(s); !why.Empty() {
		p.problem(s, noFailover, why)
		return
	}

	heard := p.lastHeard(s)
	oldest := heard.Add(-s.MaxCopyAge())
	var why []reason.Message
	for _, n := range p.keepers(s) {
		no := p.cannotHold(s, n)
		c := p.newestFor(s, n.ID)
		final := p.hasAllWrites(s, n.ID)
		switch {
		case !no.Empty():
		case c.Snapshot == "":
			no = reason.Public("has no copy yet")
		case !s.Status.Stopping && c.UpTo(heard).Before(oldest):
			no = reason.Sprintf("has a copy that is older than %s (%s)", s.MaxCopyAge(), state.LabelVolumeMaxAge)
		case p.awaitsHolder(s, n.ID) != "":
			no = reason.Public(p.awaitsHolder(s, n.ID))
		case unfenced(s, n.ID):
			no = reason.Public("is not known to fence the lost node")
		case isFailedFailover(s.Last) && spaceShortage(s, n) != "":
			no = reason.Public(spaceShortage(s, n)) // another attempt would only fill its disk again
		case !p.resting(s, n.ID, retryFailover).Empty():
			no = p.resting(s, n.ID, retryFailover)
		case final:
			change := p.begin(s, state.ChangeFailover, n.ID)
			change.Snapshot, change.Final = c.Snapshot, true
			return
		default:
			change := p.begin(s, state.ChangeFailover, n.ID)
			change.NotBefore = oldest
			change.Lost = heard
			return
		}
		why = append(why, reason.Sprintf("%s %s", n.Name(), no))
	}
	p.plan.Tasks = true // one that ends may make room
	p.problem(s, noFailover, reasons(why, "no other node has a copy"))
}
