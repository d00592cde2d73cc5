package volumeset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// severalVolumes refuses to move a name that is on several nodes. Each may have live data, as for a global service.
func severalVolumes(volume string, on []*state.Node) error {
	const named = 5
	var nodes []string
	for _, n := range on {
		nodes = append(nodes, n.Name())
	}
	slices.Sort(nodes)
	if len(nodes) > named {
		nodes = append(nodes[:named], fmt.Sprintf("%d more", len(on)-named))
	}
	return fmt.Errorf("%d nodes (%s) each have a volume %s with its own files, and only a volume that exists once can "+
		"move: to take one node's files elsewhere, use `meshswarm volume export --node NODE -o FILE %[3]s` and "+
		"`meshswarm volume import`", len(on), strings.Join(nodes, ", "), volume)
}

// notFound is state.ErrNotFound with another text.
type notFound string

func (e notFound) Error() string { return string(e) }
func (notFound) Unwrap() error   { return state.ErrNotFound }

// Move returns the change that begins to move a volume, with the others of its set. The errors are for users.
func (p *Planner) Move(volume string, to *state.Node) (state.Op, error) {
	p.indexReplicas()
	if err := p.checkNoPath(volume); err != nil {
		return state.Op{}, err
	}

	s, isNew, err := p.setToMove(volume)
	if err != nil {
		return state.Op{}, err
	}

	op := state.Op{Action: state.Update, Object: s, Expected: s.Modified}
	if isNew {
		op.Action = state.Create
	}
	if c := s.Change; c != nil && c.Kind == state.ChangeMove && c.To == to.ID {
		return op, nil
	}
	switch holder := p.View.Node(s.Holder); {
	case s.Change != nil || s.Arriving:
		return op, p.busy(s, volume)
	case s.Behind():
		return op, fmt.Errorf("volume %s %s", volume, p.behind(s))
	case s.Holder == to.ID:
		return op, fmt.Errorf("volume %s is already on node %s", volume, to.Name())
	case !ready(holder):
		return op, fmt.Errorf("volume %s is on node %s, which is not ready: wait for it, or continue from a copy with "+
			"`meshswarm volume restore %[1]s`", volume, p.name(s.Holder))
	}
	if !s.Unnamed && !isNew {
		if err := p.takeAlong(s); err != nil {
			return op, err
		}
	}
	if why := p.leftBehind(s); !why.Empty() {
		return op, fmt.Errorf("volume %s cannot move: %s", volume, why)
	}
	if why := p.cannotHold(s, to); !why.Empty() {
		return op, fmt.Errorf("node %s %s", to.Name(), why)
	}
	p.begin(s, state.ChangeMove, to.ID).ByHand = true
	return op, nil
}

// leftBehind returns why a move would separate a service from data that is in no volume, or nothing.
func (p *Planner) leftBehind(s *state.VolumeSet) reason.Message {
	for _, service := range p.services(s) {
		if dirs := state.DirectoriesOf(service, p.View.Node(s.Holder)); len(dirs) > 0 {
			return reason.Sprintf("service %s also has files in the directory %s, which would stay behind: make "+
				"that a volume, or set the label %s=true to move without it", service.Spec.Name,
				reason.Private(dirs[0].Path), state.LabelSharedBinds)
		}
		for _, path := range cmp.Or(p.View.Node(s.Holder), &state.Node{}).Paths {
			if path.HidesVolume(&service.Spec) {
				return reason.Sprintf("service %s %s", service.Spec.Name, whyHidden(path))
			}
		}
	}
	return reason.Message{}
}

func (p *Planner) busy(s *state.VolumeSet, volume string) error {
	if s.Change == nil {
		return fmt.Errorf("volume %s is just arriving on node %s: try again", volume, p.name(s.Holder))
	}
	return fmt.Errorf("a %s of volume %s to node %s is under way: wait, or end it with `meshswarm volume move "+
		"--cancel %[2]s`", s.Change.Name(), volume, p.name(s.Change.To))
}

// FailOver returns the change that lets a set continue from a snapshot, however old, because its holder or its volumes
// are lost. to may be nil, and snapshot "" for the newest.
func (p *Planner) FailOver(volume string, to *state.Node, snapshot string, offSite bool) (state.Op, error) {
	s, _ := p.View.FindVolumeSet(volume) // ForceFailOver returns the error
	if s != nil && !s.InPlace && s.Change == nil && !s.Behind() {
		if holder := p.View.Node(s.Holder); ready(holder) && hasAll(holder, s.Volumes) && holder.Disk.Err == "" {
			return state.Op{}, fmt.Errorf("volume %s is in use on node %s: take it back to a snapshot with "+
				"--in-place, restore into a new volume with --as NAME, or continue elsewhere with --force, which "+
				"leaves the last writes in a fork. If that node is lost, wait until it is shown as Down", volume,
				holder.Name())
		}
	}
	return p.ForceFailOver(volume, to, snapshot, offSite)
}

// ForceFailOver is FailOver for a holder that may be ready, and have the volumes.
func (p *Planner) ForceFailOver(volume string, to *state.Node, snapshot string, offSite bool) (state.Op, error) {
	found, err := p.View.FindVolumeSet(volume)
	if err != nil {
		return state.Op{}, err
	}
	if found != nil && found.InPlace {
		return p.restoreLost(found, to, snapshot)
	}

	s := found.Clone()
	if s == nil {
		return state.Op{}, p.noCopies(volume)
	}
	p.indexReplicas()
	holder := p.View.Node(s.Holder)
	switch {
	case s.Change != nil:
		return state.Op{}, p.busy(s, volume)
	case s.Behind() && len(p.others(s)) > 0:
		return state.Op{}, fmt.Errorf("volume %s %s", volume, p.behind(s))
	case offSite && s.OffSiteSecret == "":
		return state.Op{}, fmt.Errorf("volume %s has no off-site copies (%s)", volume, state.LabelVolumeOffSite)
	}
	keepers := p.keepers(s)
	sources := slices.DeleteFunc(slices.Clone(keepers),
		func(n *state.Node) bool { return !n.Answers() || s.Copy(n.ID).Snapshot == "" })
	if len(sources) == 0 && s.OffSiteSecret == "" && holder.Answers() {
		sources = append(sources, holder) // it may have lost the volumes, but not its snapshots
	}
	source := state.OffSite
	if len(sources) > 0 && !offSite {
		source = sources[0].ID
	} else if s.OffSiteSecret == "" {
		return state.Op{}, fmt.Errorf("no node that answers has a copy of volume %s", volume)
	}
	if to, err = p.besideSiblings(s, to); err != nil {
		return state.Op{}, err
	}
	targets := []*state.Node{to}
	if to == nil {
		targets = p.restoreTargets(s, keepers)
	}
	isSilent := holder != nil && !holder.Answers()
	var why []reason.Message
	for _, n := range targets {
		no := p.cannotHold(s, n)
		if isSilent && s.Obeyed.Wait > 0 && unfenced(s, n.ID) {
			no = cmp.Or(no, reason.Sprintf("cannot fence %s: remove that node first", holder.Name()))
		}
		if no.Empty() {
			c := p.begin(s, state.ChangeFailover, n.ID)
			c.ByHand, c.Source, c.Snapshot = true, source, snapshot
			if restored, ok := p.lostWithSwarm(s); ok {
				s.Obeyed.Wait = 0
				c.Lost = restored
			}
			return state.Op{Action: state.Update, Object: s, Expected: s.Modified}, nil
		}
		if m := reason.Sprintf("%s %s", n.Name(), no); !slices.Contains(why, m) {
			why = append(why, m)
		}
	}
	advice := ""
	if slices.ContainsFunc(targets, func(n *state.Node) bool { return p.lacksBind(s, n) }) {
		advice = ". Restore the paths of its bind mounts first, or put their files on a node, and then repeat this " +
			"command"
	}
	return state.Op{}, fmt.Errorf("no node can take volume %s: %s%s", s.Name(),
		reasons(why, "the swarm has no other node"), advice)
}

// noCopies is the error for VOLUME or VOLUME@NODE without a set.
func (p *Planner) noCopies(ref string) error {
	volume, node := state.SplitVolumeRef(ref)

	var holders []string
	for _, s := range p.View.InPlaceSets(volume) {
		holders = append(holders, s.HolderName)
	}
	if len(holders) > 0 {
		slices.Sort(holders)
		return notFound(fmt.Sprintf("volume %s is backed up from %s, and not from a node %s", volume,
			strings.Join(holders, ", "), node))
	}

	return notFound("volume " + ref + " has no copies in this swarm: see `meshswarm volume ls`, or name a store " +
		"with --outside FILE")
}

// restoreTargets returns the nodes on which a set may be restored, the best first. A holder that has lost only the
// volumes comes first, and is the only one if their tasks have other data there.
func (p *Planner) restoreTargets(s *state.VolumeSet, keepers []*state.Node) []*state.Node {
	holder := p.View.Node(s.Holder)
	others := p.withSiblingsFirst(s, slices.Concat(keepers, p.candidates(s)))

	switch {
	case !ready(holder) || hasAll(holder, s.Volumes):
		return others
	case !p.leftBehind(s).Empty():
		return []*state.Node{holder}
	}
	return slices.Insert(others, 0, holder)
}

// lostWithSwarm reports whether a set's holder and keepers are known only from the backup that this swarm was restored
// from, and have been removed. It also returns when the swarm was restored. No node of this swarm has then promised the
// holder anything or can end its lease, so a wait would not fence it.
func (p *Planner) lostWithSwarm(s *state.VolumeSet) (restored time.Time, ok bool) {
	restored, noneHasReturned := p.View.Cluster().Restored()
	exists := func(id string) bool { return p.View.Node(id) != nil }
	if !noneHasReturned || !s.Recovered || exists(s.Holder) || slices.ContainsFunc(s.Keepers, exists) {
		return restored, false
	}
	changedSince := s.Last != nil && s.Last.Err == "" && s.Last.Since.After(restored)
	servedSince := s.Arriving || s.Copy(s.Holder).Taken.After(restored)
	return restored, !changedSince && !servedSince
}

// lacksBind reports whether a node lacks the source of a bind mount of a set's services.
func (p *Planner) lacksBind(s *state.VolumeSet, n *state.Node) bool {
	for _, service := range p.services(s) {
		for _, m := range state.Binds(service.Spec.TaskTemplate.ContainerSpec) {
			if n.BindSources[m.Source] == state.SourceMissing {
				return true
			}
		}
	}
	return false
}

// Adopt returns the changes for a volume that a user has created on a node, or named again there. If its set has lost
// its volumes, and the node has the others, too, the node becomes the holder. Otherwise there are none.
func (p *Planner) Adopt(volume string, n *state.Node) []state.Op {
	s := p.View.VolumeSetOf(volume).Clone()
	if s == nil || s.Change != nil || s.FormerOn(n.ID) != nil {
		return nil
	}
	holder := p.View.Node(s.Holder)
	holderLacksIt := holder.Answers() && !s.Arriving && holder.Volume(volume) == nil
	lost := holder == nil || s.Behind() || holderLacksIt
	rest := slices.DeleteFunc(slices.Clone(s.Volumes), func(name string) bool { return name == volume })
	if !lost || !hasAll(n, rest) {
		return nil
	}
	others := p.adopt(s, n)
	return append(others, state.Op{Action: state.Update, Object: s, Expected: s.Modified})
}

// Removed returns the changes for a volume that a user has removed from a node, or has given up if node is "". The
// volume leaves its set, or the list of forks. A set's snapshots are deleted with its last volume, but not while
// another node has a volume of that name, with which tasks would then start.
func (p *Planner) Removed(volume, node string) (ops []state.Op) {
	withData := state.NewInventory(p.View).NodesWithData(volume)
	elsewhere := node != "" && slices.ContainsFunc(withData, func(n *state.Node) bool { return n.ID != node })
	for _, old := range p.View.VolumeSets() {
		s := old.Clone()
		s.Forks = slices.DeleteFunc(s.Forks, func(f state.Fork) bool { return f.Node == node && f.Volume == volume })
		i := slices.Index(s.Volumes, volume)
		wasOnlyOnHolder := node == s.Holder && !elsewhere && !s.Behind()
		isGone := node == "" || wasOnlyOnHolder
		if s.InPlace {
			isGone = node == s.Holder
		}
		if i >= 0 && s.Change == nil && isGone {
			s.Volumes = slices.Delete(s.Volumes, i, i+1)
			if len(s.Volumes) == 0 {
				dissolve(s)
			}
		}
		if !state.SameJSON(old, s) {
			ops = append(ops, state.Op{Action: state.Update, Object: s, Expected: old.Modified})
		}
	}
	return ops
}
