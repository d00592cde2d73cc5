package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/internal/apierr"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// removedGrace is how long after the end of its certificate a removed node is still rejected, as in Swarm, because
	// clocks differ.
	removedGrace = 7 * 24 * time.Hour
	// maxRemovedNodes limits the list, which is part of one object. Beyond it, the node whose certificate expires first
	// is dropped. That node is still rejected, because it is unknown.
	maxRemovedNodes = 5000
)

// addRemovedNode adds a removed node to the list of rejected certificates until its certificate has expired, and
// deletes expired entries.
func addRemovedNode(c *state.Cluster, n *state.Node, now time.Time) *state.Cluster {
	end := n.CertExpiry
	if end.IsZero() {
		end = now.Add(c.Spec.CAConfig.NodeCertExpiry + minCertExpiry)
	}
	banned := map[string]time.Time{n.ID: end.Add(removedGrace)}
	for id, end := range c.RemovedNodes {
		if end.After(now) {
			banned[id] = end
		}
	}
	if over := len(banned) - maxRemovedNodes; over > 0 {
		first := slices.SortedFunc(maps.Keys(banned),
			func(a, b string) int { return cmp.Or(banned[a].Compare(banned[b]), cmp.Compare(a, b)) })
		for _, id := range first[:over] {
			delete(banned, id)
		}
	}
	c.RemovedNodes = banned
	return c
}

// demotionTime limits how long a removal waits for a demotion that was requested just before.
const demotionTime, demotionPoll = 10 * time.Second, 20 * time.Millisecond

// awaitDemotion returns when a node that is being demoted has left the quorum, or after demotionTime.
func (b *Backend) awaitDemotion(id string) {
	for end := time.Now().Add(demotionTime); time.Now().Before(end); time.Sleep(demotionPoll) {
		c, v, err := b.View()
		if err != nil {
			return
		}
		n, err := FindNode(v, id)
		if err != nil || n.Spec.Role != swarm.NodeRoleWorker ||
			!slices.ContainsFunc(c.Members(), func(m state.Member) bool { return m.ID == n.ID }) {
			return
		}
	}
}

// RemoveNode implements swarm.Backend.
func (b *Backend) RemoveNode(id string, force bool) error {
	b.awaitDemotion(id)
	return b.transaction(func(c Cluster, v state.View) ([]state.Op, error) {
		n, err := FindNode(v, id)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(c.Members(), func(m state.Member) bool { return m.ID == n.ID }) {
			if err := removeManager(c, n, force); err != nil {
				return nil, err
			}
		}
		if !force && n.Answers() {
			return nil, apierr.Invalid("node %s is not down and can't be removed: let it leave (`meshswarm leave` "+
				"there), or use --force", n.ID)
		}
		ops := []state.Op{{Action: state.Delete, Object: n, Expected: n.Modified}}
		if old := v.Cluster(); old != nil {
			next := addRemovedNode(old.Clone(), n, b.Now())
			if v.Level() >= 3 {
				next.LostVolumes = state.LostWith(v, n.ID, b.Now())
			}
			ops = append(ops, updateOp(next, false))
		}
		return ops, nil
	})
}

// removeManager removes a manager that is permanently down from raft. In Docker it would have to be demoted first,
// which is still necessary for a manager that runs.
func removeManager(c Cluster, n *state.Node, force bool) error {
	const refusal = "node %s is a cluster manager and is a member of the raft cluster. " +
		"It must be demoted to worker before removal"
	switch {
	case n.Status.State != swarm.NodeStateDown:
		return apierr.Invalid(refusal, n.ID)
	case !force:
		return apierr.Invalid(refusal+"; it is down: if it never comes back, remove it with --force", n.ID)
	case !KeepsQuorum(c, n.ID):
		return apierr.Invalid("can't remove member from the raft: this would result in a loss of quorum")
	}
	ctx, cancel := context.WithTimeout(context.Background(), RequestTimeout)
	defer cancel()
	if err := c.RemoveManager(ctx, n.ID); err != nil {
		return fmt.Errorf("take manager %s out of the quorum: %w", n.ID, err)
	}
	return nil
}
