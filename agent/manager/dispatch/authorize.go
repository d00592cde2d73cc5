package dispatch

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Authorizer decides from this manager's store which nodes are members. Allowed is meant for rpc.ServerConfig. Run
// closes the connections of nodes that are removed or demoted.
type Authorizer struct {
	store *state.Store
	cut   func(nodeID string) int
	log   *slog.Logger
}

// NewAuthorizer returns an Authorizer; cut closes a node's connections (rpc.Server.Cut).
func NewAuthorizer(store *state.Store, cut func(nodeID string) int, logger *slog.Logger) *Authorizer {
	logger = cmp.Or(logger, slog.New(slog.DiscardHandler))
	return &Authorizer{store: store, cut: cut, log: logger.With("component", "guard")}
}

// Allowed decides about a peer whose certificate is valid. Its errors are *rpc.Error.
//
// Raft streams are the exception to the rule that the store must have the node: a manager that was away does not have
// the nodes that were added meanwhile, and must accept the log from the current leader. Raft itself rejects votes of
// unknown nodes. For the same reason a worker may open a raft stream if it has a manager's certificate that is newer
// than the store: then the log entry with its promotion is still to come.
func (a *Authorizer) Allowed(p secrets.Peer, access rpc.Access) error {
	view := a.store.View()
	cluster, node := view.Cluster(), view.Node(p.NodeID)
	if cluster != nil {
		if _, removed := cluster.RemovedNodes[p.NodeID]; removed {
			return rpc.ErrRemoved
		}
	}
	switch {
	case access == rpc.AccessRaft:
		if node != nil && !isManager(node.Role) && !promotedSince(node, p) {
			return rpc.ErrForbidden.With("the node is no manager any more")
		}
	case cluster == nil:
		return rpc.ErrUnavailable.With("it is still catching up")
	case node == nil:
		return rpc.ErrUnknownNode
	case access == rpc.AccessManager && !isManager(node.Role):
		return rpc.ErrForbidden.With("the node is no manager any more")
	}
	return nil
}

// promotedSince reports whether a node's certificate is newer than the store. The expiry of each certificate is stored
// before the node gets the certificate, so one from before a demotion is never newer.
func promotedSince(n *state.Node, p secrets.Peer) bool {
	return !n.CertExpiry.IsZero() && p.Expiry.After(n.CertExpiry)
}

// Run follows the store until ctx ends.
func (a *Authorizer) Run(ctx context.Context) error {
	return a.store.Follow(ctx, func(view state.View) {
		if c := view.Cluster(); c != nil {
			for id := range c.RemovedNodes {
				a.disconnect(id, "removed")
			}
		}
	}, func(commits []state.Commit) {
		for _, c := range commits {
			for _, change := range c.Changes {
				a.handleChange(change)
			}
		}
	})
}

func (a *Authorizer) handleChange(c state.Change) {
	if cluster, ok := c.New.(*state.Cluster); ok {
		old, _ := c.Old.(*state.Cluster)
		for id := range cluster.RemovedNodes {
			if old == nil || old.RemovedNodes[id].IsZero() {
				a.disconnect(id, "removed")
			}
		}
		return
	}
	old, ok := c.Old.(*state.Node)
	if !ok {
		return
	}
	switch next, _ := c.New.(*state.Node); {
	case next == nil:
		a.disconnect(old.ID, "removed")
	case isManager(old.Role) && !isManager(next.Role):
		// A manager that replays its log also gets old changes.
		if now := a.store.View().Node(old.ID); now == nil || !isManager(now.Role) {
			a.disconnect(old.ID, "demoted")
		}
	}
}

func (a *Authorizer) disconnect(node, why string) {
	if n := a.cut(node); n > 0 {
		a.log.Info("connections of node cut", "node", node, "state", why, "count", n)
	}
}

// checkLevel refuses a session to a node whose binary is too old for the swarm's level (state.Level). If the node is
// down, it stores the refusal as the node's status message.
func (t *term) checkLevel(r *http.Request, id string) error {
	view := t.cfg.Store.View()
	refusal := rpc.CheckLevel(r, view.Level())
	if refusal == nil {
		return nil
	}
	t.refuse(id, "session", "session refused: the node's program is too old", "addr", r.RemoteAddr, "err", refusal)
	old := view.Node(id)
	if old == nil || old.Status.State != swarm.NodeStateDown {
		return refusal
	}
	if old.Status.Message == refusal.Error() { // already stored
		return refusal
	}
	n := old.Clone()
	n.SetMessage(reason.FromError(refusal))
	state.SetProgram(&n.Description, state.Program{Level: rpc.LevelOf(r)})
	_, err := t.cfg.Proposer.Propose(r.Context(), state.Batch{
		Ops:  []state.Op{{Action: state.Update, Object: n, Expected: old.Modified}},
		Time: t.cfg.Clock.Now(),
	})
	hasChanged := errors.Is(err, state.ErrSequence) || errors.Is(err, state.ErrNotFound)
	if err != nil && !hasChanged {
		t.log.Warn("store why a node is down", "node", id, "err", err)
	}
	return refusal
}
