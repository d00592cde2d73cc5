package state

import (
	"fmt"
	"strconv"
	"time"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// LabelGeneration is a label of a swarm that was recovered. A recovered swarm has the ID of its predecessor, which may
// return, so each recovery begins a generation. Of the swarms with one ID, only the latest generation that has claimed
// an off-site store changes it (package snapshot). Users cannot set or remove the label.
const LabelGeneration = "meshswarm.generation"

// A generation is a rank of 15 digits and a random text, so generations are ordered like their texts. The rank is about
// the time of the recovery, in milliseconds. A swarm that was never recovered has the generation "".
var generationForm = lazyregexp.New(`^([0-9]{15})-[0-9a-z]+$`)

// rankStep is the least distance from a generation to one that replaces it. It leaves room for forced new clusters.
const rankStep = 1000

func rankOf(generation string) int64 {
	m := generationForm.FindStringSubmatch(generation)
	if m == nil {
		return 0
	}

	rank, _ := strconv.ParseInt(m[1], 10, 64) // 15 digits fit
	return rank
}

// Generation returns the swarm's generation.
func (c *Cluster) Generation() string {
	if c == nil || !generationForm.MatchString(c.Spec.Labels[LabelGeneration]) {
		return ""
	}
	return c.Spec.Labels[LabelGeneration]
}

func (c *Cluster) setGeneration(rank int64) {
	if c.Spec.Labels == nil {
		c.Spec.Labels = map[string]string{}
	}
	c.Spec.Labels[LabelGeneration] = fmt.Sprintf("%015d-%.6s", rank, NewID())
}

// BeginGeneration gives the swarm a generation that follows its present one and the one named, whatever the clock says.
// It also follows all that have begun before now.
func (c *Cluster) BeginGeneration(after string, now time.Time) {
	known := max(rankOf(c.Generation()), rankOf(after))
	c.setGeneration(max(now.UnixMilli(), known+rankStep))
}

// ForceGeneration begins the generation of a forced new cluster. It follows that of the other managers, but not that of
// a swarm which has replaced them all: repairing a replaced swarm must not take the stores from its successor.
func (c *Cluster) ForceGeneration() { c.setGeneration(rankOf(c.Generation()) + 1) }

// IsOnHold reports whether the swarm runs no scheduled jobs, sends no notifications, and lets no task reach anything
// outside, because it was restored and may be a drill. A restore by 0.6 has begun no generation, and holds nothing
// back.
func (c *Cluster) IsOnHold() bool {
	at, restored := c.Restored()
	return restored && c.Generation() != "" && rankOf(c.Generation()) >= at.UnixMilli()
}

// HoldsTasksOn reports whether the tasks on a node, which may be nil, must reach nothing outside the swarm. A node of
// the backup ends the hold when it returns, so its running tasks keep their connections.
func (c *Cluster) HoldsTasksOn(n *Node) bool {
	if !c.IsOnHold() {
		return false
	}

	restored, _ := c.Restored()
	return n == nil || !n.CreatedAt.Before(restored)
}

// EndRestore removes LabelRestored without a user's order. The swarm then ranks by the time of its restore, so it does
// not replace a swarm that has been recovered since.
func (c *Cluster) EndRestore() {
	if at, restored := c.Restored(); restored && !c.IsOnHold() {
		c.BeginGeneration("", at)
	}
	delete(c.Spec.Labels, LabelRestored)
}
