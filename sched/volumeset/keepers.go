package volumeset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// keeperPatience is how long a keeper may be down, or its copies may fail, before another node gets the copies. It
// covers a reboot.
const keeperPatience = 5 * time.Minute

// headroom is the space that a node should have left after it has restored a set.
const headroom = 256 << 20

func drained(n *state.Node) bool { return n.Spec.Availability == swarm.NodeAvailabilityDrain }

func ready(n *state.Node) bool {
	return n != nil && n.Status.State == swarm.NodeStateReady && !n.Leaving
}

// downFor reports whether a node has been down for at least d.
func (p *Planner) downFor(n *state.Node, d time.Duration) bool {
	return n.Status.State == swarm.NodeStateDown && p.due(n.Down.Add(d))
}

// unavailable returns why a node gets no new work, or "".
func unavailable(n *state.Node) string {
	switch a := n.Spec.Availability; {
	case n.Status.State != swarm.NodeStateReady && !n.WithoutTasks():
		return "is " + string(n.Status.State)
	case n.Leaving:
		return "is stopping"
	case a != "" && a != swarm.NodeAvailabilityActive:
		return "has availability " + string(a)
	case n.Disk.Err != "":
		return "has a failing disk"
	}
	return ""
}

// spaceShortage returns why a node lacks the space for a set's snapshots and for restoring them, or "". A node that has
// no copy yet is asked for more, so that it is not short of space as soon as it has one.
func spaceShortage(s *state.VolumeSet, n *state.Node) string {
	free, need := n.Disk.Volumes, s.Status.Size+headroom
	if s.Copy(n.ID).Snapshot == "" {
		stored := max(s.Status.Stored, s.Status.Size)
		for _, c := range s.Copies { // the holder may have given up older snapshots
			stored = max(stored, c.Stored)
		}
		if n.Disk.Snapshots == free {
			need += stored
		} else if n.Disk.Snapshots > 0 && n.Disk.Snapshots < stored+headroom {
			free, need = n.Disk.Snapshots, stored+headroom
		}
	}
	if free == 0 || free >= need || s.FormerOn(n.ID) != nil {
		return ""
	}
	return fmt.Sprintf("has %s free, and needs %s", units.BytesSize(float64(free)), units.BytesSize(float64(need)))
}

// weak reports whether a keeper should be replaced if a better node is found.
func (p *Planner) weak(s *state.VolumeSet, id string) bool {
	if spaceShortage(s, p.View.Node(id)) != "" {
		return true
	}
	failing := s.Copy(id).Failing
	return !failing.IsZero() && p.due(failing.Add(keeperPatience))
}

// lastOf moves the elements that satisfy f to the end, and keeps the order otherwise.
func lastOf[T any](list []T, f func(T) bool) []T {
	rest := slices.DeleteFunc(slices.Clone(list), func(x T) bool { return !f(x) })
	return append(slices.DeleteFunc(list, f), rest...)
}

// occupied returns why a node cannot take the set's volumes under their names, or "".
func occupied(s *state.VolumeSet, n *state.Node) string {
	if s.FormerOn(n.ID) != nil {
		return "has not yet given up the volumes that it held before"
	}
	for _, name := range s.Volumes {
		if slices.ContainsFunc(n.Discards, func(d state.Discard) bool { return d.Name == name }) {
			return "has not yet removed an earlier volume " + name
		}
		if v := n.Volume(name); v != nil && !v.Unchanged {
			return fmt.Sprintf("has a volume %s with its own files (save them with `meshswarm volume export --node "+
				"%s -o FILE %[1]s` before you remove it)", name, n.Name())
		}
	}
	return ""
}

// Values for the room argument of Filters.Refusal: whether the resources that other tasks use count.
const needRoom, ignoreRoom = true, false

// cannotRun returns why a node could not run the set's services, or nothing.
func (p *Planner) cannotRun(s *state.VolumeSet, n *state.Node, room bool) reason.Message {
	if why := p.Filters.Refusal(n, p.services(s), room); !why.Empty() {
		return reason.Sprintf("cannot run %s", why)
	}
	return reason.Message{}
}

// cannotHold returns why a node cannot become the holder now, or nothing.
func (p *Planner) cannotHold(s *state.VolumeSet, n *state.Node) reason.Message {
	return cmp.Or(reason.Public(unavailable(n)), reason.Public(occupied(s, n)), p.cannotRun(s, n, needRoom))
}

// cannotKeep returns why a node should have no copies, or nothing.
func (p *Planner) cannotKeep(s *state.VolumeSet, n *state.Node) reason.Message {
	if drained(n) || n.Disk.Err != "" || p.downFor(n, keeperPatience) {
		return reason.Public(unavailable(n))
	}
	if s.Policy.Keepers != "" && !p.Filters.Satisfies(n, strings.Split(s.Policy.Keepers, ",")) {
		return reason.Sprintf("does not satisfy %s", reason.Private(s.Policy.Keepers))
	}
	return p.cannotRun(s, n, ignoreRoom)
}

// chooseKeepers adds keepers until enough are suitable. Unsuitable keepers retire only once the suitable ones have a
// copy.
func (p *Planner) chooseKeepers(s *state.VolumeSet) {
	if !s.Policy.Active() {
		return
	}
	var good []string
	for _, id := range s.Keepers {
		n := p.View.Node(id)
		if n == nil || !p.cannotKeep(s, n).Empty() {
			continue
		}
		isLostHolder := s.FormerOn(id) != nil && !n.Answers() // the set does not wait for it
		if !isLostHolder {
			good = append(good, id)
		}
	}
	good, why := p.addKeepers(s, good)
	if len(good) < s.Policy.Copies {
		p.problem(s, "has nodes for only %d of %d copies: %s", len(good), s.Policy.Copies,
			reasons(why, "the swarm has no further node"))
		return
	}
	p.retireKeepers(s, good)
	var short []reason.Message
	for _, id := range good {
		if n := p.View.Node(id); spaceShortage(s, n) != "" {
			short = append(short, reason.Sprintf("%s %s", n.Name(), spaceShortage(s, n)))
		}
	}
	if len(short) > 0 && len(short) == len(good) {
		p.problem(s, "fits on none of its keepers: %s; free some space there, or add a node", reasons(short, ""))
	}
	canTakeOver := func(id string) bool {
		n := p.View.Node(id)
		return n != nil && (s.FormerOn(id) != nil || occupied(s, n) == "")
	}
	if s.Policy.Failover > 0 && !slices.ContainsFunc(s.Keepers, canTakeOver) {
		if n := p.View.Node(s.Keepers[0]); n != nil {
			p.problem(s, "has no node for a failover: %s %s", n.Name(), occupied(s, n))
		}
	}
}

// addKeepers adds keepers until good, the list of suitable ones, is long enough, and a node with room for each weak
// keeper. It returns the new list, and why nodes were passed over. The additions are limited, because copies that fail
// everywhere may be the holder's fault.
func (p *Planner) addKeepers(s *state.VolumeSet, good []string) (_ []string, why []reason.Message) {
	strong := len(slices.DeleteFunc(slices.Clone(good), func(id string) bool { return p.weak(s, id) }))
	if strong >= s.Policy.Copies {
		return good, nil
	}
	for _, n := range lastOf(p.candidates(s), func(n *state.Node) bool { return spaceShortage(s, n) != "" }) {
		no := cmp.Or(reason.Public(unavailable(n)), p.cannotKeep(s, n))
		roomy := spaceShortage(s, n) == ""
		replaces := roomy && strong < s.Policy.Copies && len(good) <= 2*s.Policy.Copies
		isNeeded := len(good) < s.Policy.Copies || replaces
		switch {
		case !isNeeded || slices.Contains(good, n.ID):
		case !no.Empty():
			why = append(why, reason.Sprintf("%s %s", n.Name(), no))
		case !slices.Contains(s.Retired, n.ID):
			good = append(good, n.ID)
			s.Keepers = append(s.Keepers, n.ID)
			if roomy {
				strong++
			}
		}
	}
	return good, why
}

// retireKeepers retires the keepers that are not needed. It prefers to keep those that work and have had snapshots for
// the longest time. A weak keeper and its replacement both stay until the replacement has a copy.
func (p *Planner) retireKeepers(s *state.VolumeSet, good []string) {
	weak := func(id string) bool { return p.weak(s, id) }
	with := slices.DeleteFunc(slices.Clone(good), func(id string) bool { return s.Copy(id).Snapshot == "" })
	awaitsBackup := s.Policy.Copies == 0 && s.ConfirmedCopy(state.OffSite).Snapshot == ""
	if len(with) < s.Policy.Copies || awaitsBackup {
		return
	}
	with = lastOf(with, func(id string) bool { return !p.View.Node(id).Answers() || s.Copy(id).Err != "" })
	stay := lastOf(with, weak)[:s.Policy.Copies]
	if slices.ContainsFunc(stay, weak) {
		stay = good
	}
	s.Keepers = slices.DeleteFunc(s.Keepers, func(id string) bool {
		retires := !slices.Contains(stay, id)
		if retires {
			s.Retired = append(s.Retired, id)
		}
		return retires
	})
}

// candidates returns the nodes other than the holder, the best first: those that could take over at once, then those
// with the fewest sets. With a failover, workers come before managers: the holder needs the promise of its keepers when
// the managers are lost.
func (p *Planner) candidates(s *state.VolumeSet) []*state.Node {
	sets := p.View.VolumeSets()
	load := map[string]int{}
	for _, o := range sets {
		for _, id := range o.Nodes() {
			load[id]++
		}
	}
	nodes := slices.DeleteFunc(p.View.Nodes(), func(n *state.Node) bool { return n.ID == s.Holder })
	for _, n := range nodes {
		if !p.cannotHold(s, n).Empty() {
			load[n.ID] += 2 * (len(sets) + 1)
		}
		if s.Policy.Failover > 0 && n.Role == swarm.NodeRoleManager {
			load[n.ID] += len(sets) + 1
		}
	}
	slices.SortFunc(nodes, func(a, b *state.Node) int {
		return cmp.Or(cmp.Compare(load[a.ID], load[b.ID]), strings.Compare(a.Name(), b.Name()),
			strings.Compare(a.ID, b.ID))
	})
	return nodes
}
