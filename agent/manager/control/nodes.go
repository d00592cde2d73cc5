package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
	"github.com/meshswarm/meshswarm/state/reason"
)

// GetNodes implements swarm.Backend.
func (b *Backend) GetNodes(opts swarm.NodeListOptions) ([]swarm.Node, error) {
	c, v, err := b.View()
	if err != nil {
		return nil, err
	}
	f := opts.Filters
	if err := checkFilters(f, set("id", "label", "membership", "name", "node.label", "role")); err != nil {
		return nil, err
	}
	for _, r := range f.Get("role") {
		if r := strings.ToLower(r); r != "" && r != string(swarm.NodeRoleManager) && r != string(swarm.NodeRoleWorker) {
			return nil, fmt.Errorf("Invalid role filter: '%s'", r) //lint:ignore ST1005 Docker's text
		}
	}
	for _, m := range f.Get("membership") {
		if m := strings.ToLower(m); m != "" && m != "accepted" && m != "pending" {
			return nil, fmt.Errorf("Invalid membership filter: '%s'", m) //lint:ignore ST1005 Docker's text
		}
	}
	out, nv := []swarm.Node{}, b.nodeView(c, v)
	for _, n := range v.Nodes() {
		if matchNode(f, n) {
			out = append(out, nv.node(n))
		}
	}
	return out, nil
}

// matchNode applies Docker's node filters.
func matchNode(f filters.Args, n *state.Node) bool {
	return matchPrefix(f, "id", n.ID) &&
		matchPrefix(f, "name", n.Description.Hostname) &&
		matchLabels(f, "label", n.Description.Engine.Labels) &&
		matchLabels(f, "node.label", n.Spec.Labels) &&
		matchFold(f.Get("role"), string(n.Role)) &&
		matchFold(f.Get("membership"), "accepted")
}

func matchFold(values []string, want string) bool {
	return len(values) == 0 ||
		slices.ContainsFunc(values, func(s string) bool { return s == "" || strings.EqualFold(s, want) })
}

// GetNode implements swarm.Backend.
func (b *Backend) GetNode(id string) (swarm.Node, error) {
	c, v, err := b.View()
	if err != nil {
		return swarm.Node{}, err
	}
	n, err := FindNode(v, id)
	if err != nil {
		return swarm.Node{}, err
	}
	return b.nodeView(c, v).node(n), nil
}

// nodeView converts the nodes of one view. It looks up only once what they have in common.
type nodeView struct {
	state.View
	cluster Cluster
	leader  string
	members map[string]state.Member
	tls     tlsView
	now     time.Time
}

func (b *Backend) nodeView(c Cluster, v state.View) *nodeView {
	out := &nodeView{View: v, cluster: c, members: map[string]state.Member{}, now: b.Now()}
	out.leader, _ = c.Leader()
	for _, m := range c.Members() {
		out.members[m.ID] = m
	}
	out.tls = newTLSView(v.Cluster())
	return out
}

func (v *nodeView) node(n *state.Node) swarm.Node {
	out := swarm.Node{ID: n.ID, Meta: n.Meta, Spec: n.Spec, Description: n.Description, Status: n.Status}
	out.Spec.Labels = validate.Labels(n.Spec.Labels)
	out.Description.TLSInfo = v.tls.of(n)
	out.Status.State = cmp.Or(out.Status.State, swarm.NodeStateUnknown)
	message := n.StatusMessage()
	if out.Status.State == swarm.NodeStateReady && message.Empty() {
		message = cmp.Or(state.WhySetAside(v.View, n), reason.Public(sched.Held(n, v.now)))
	}
	out.Status.Message = message.String()
	out.Description.Engine.Labels = reason.Labeled(n.Description.Engine.Labels, message)
	if n.WithoutTasks() {
		out.Status.State = swarm.NodeStateReady
	}
	if m, ok := v.members[n.ID]; ok {
		out.ManagerStatus = &swarm.ManagerStatus{
			Leader:       m.ID == v.leader,
			Reachability: swarm.ReachabilityUnreachable,
			Addr:         m.Addr,
		}
		if memberReachable(v.cluster, v.View, m.ID) {
			out.ManagerStatus.Reachability = swarm.ReachabilityReachable
		}
	}
	return out
}

// memberReachable reports whether a manager is reachable. The leader is. For the others, both the node's session and
// raft must agree, because a manager may have stopped while its node continues.
func memberReachable(c Cluster, v state.View, id string) bool {
	if slices.ContainsFunc(c.Members(), func(m state.Member) bool { return m.ID == id && m.Silent }) {
		return false
	}
	if leader, _ := c.Leader(); id == leader {
		return true
	}
	n := v.Node(id)
	return n.Answers()
}

// KeepsQuorum reports whether raft can do without a manager: a majority of the others is reachable.
func KeepsQuorum(c Cluster, id string) bool {
	v, others, reachable := c.Store().View(), 0, 0
	for _, m := range c.Members() {
		if m.ID == id || !m.Voter {
			continue
		}
		others++
		if memberReachable(c, v, m.ID) {
			reachable++
		}
	}
	return reachable > others/2
}

// UpdateNode implements swarm.Backend. It only stores a change of the role; the leader carries it out.
func (b *Backend) UpdateNode(id string, version uint64, spec swarm.NodeSpec) error {
	spec.Role = validate.Lowercase(spec.Role)
	spec.Availability = validate.Lowercase(spec.Availability)
	if spec.Role != swarm.NodeRoleManager && spec.Role != swarm.NodeRoleWorker {
		return apierr.Invalid("invalid Role: %q", spec.Role)
	}
	switch spec.Availability {
	case swarm.NodeAvailabilityActive, swarm.NodeAvailabilityPause, swarm.NodeAvailabilityDrain:
	default:
		return apierr.Invalid("invalid Availability: %q", spec.Availability)
	}
	if err := state.Labels.Check(label.Node, spec.Labels); err != nil {
		return apierr.Invalid("invalid node label %w", err)
	}
	for k := range spec.Labels {
		if k == "" || strings.ContainsFunc(k, unicode.IsSpace) || strings.Contains(k, "=") {
			return apierr.Invalid("invalid node label %q: a label's key must not be empty, nor hold a space or =", k)
		}
	}
	return b.transaction(func(c Cluster, v state.View) ([]state.Op, error) {
		old, err := FindNode(v, id)
		if err != nil {
			return nil, err
		}
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		promotes := spec.Role == swarm.NodeRoleManager && old.Spec.Role != spec.Role
		neverStarted := old.Status.State == swarm.NodeStateUnknown && old.Issuer == ""
		if promotes && neverStarted {
			return nil, apierr.Invalid("node %s has joined and never started: start it, or remove it with `meshswarm "+
				"node rm --force %s`", old.ID, old.ID)
		}
		n := old.Clone()
		n.Spec = spec
		n.Spec.Labels = validate.Labels(spec.Labels)
		ops := []state.Op{specUpdateOp(n)}
		if old.Spec.Role == swarm.NodeRoleManager && spec.Role == swarm.NodeRoleWorker {
			if err := checkDemotion(c, v, old); err != nil {
				return nil, err
			}
			// Of two concurrent demotions, the second is decided again: together they could leave no manager.
			ops = append(ops, updateOp(v.Cluster().Clone()))
		}
		return ops, nil
	})
}

// checkDemotion rejects, with Docker's texts, a demotion that would leave the swarm without a manager or a majority.
func checkDemotion(c Cluster, v state.View, n *state.Node) error {
	managers := 0
	for _, o := range v.Nodes() {
		if o.Spec.Role == swarm.NodeRoleManager {
			managers++
		}
	}
	if managers == 1 {
		return apierr.Invalid("attempting to demote the last manager of the swarm")
	}
	if slices.ContainsFunc(c.Members(), func(m state.Member) bool { return m.ID == n.ID }) && !KeepsQuorum(c, n.ID) {
		return apierr.Invalid("can't remove member from the raft: this would result in a loss of quorum")
	}
	return nil
}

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
				"there), or use --force. Drain a running node before it leaves. A node that has just left counts as "+
				"down within seconds, so try again", n.ID)
		}
		ops := []state.Op{{Action: state.Delete, Object: n, Expected: n.Modified}}
		if old := v.Cluster(); old != nil {
			next := addRemovedNode(old.Clone(), n, b.Now())
			next.LostVolumes = state.NewUsage(v).LostWith(n, b.Now())
			ops = append(ops, updateOp(next))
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
