package stack

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// stackRemoval removes the objects of a stack in order, with one round trip for all that need no wait.
type stackRemoval struct {
	p     *command.Program
	node  *client.Client
	stack string

	history []*state.Deploy
	queue   []objectRemoval
	// found is set if the stack has anything.
	found  bool
	failed []error
}

// objectRemoval is a service, secret, config or network to remove, or the stack's history.
type objectRemoval struct{ kind, name, id string }

const kindHistory = "history"

func (r *stackRemoval) add(o objectRemoval) {
	r.found = true
	r.queue = append(r.queue, o)
}

func (r *stackRemoval) fail(err error) {
	if err != nil {
		r.failed = append(r.failed, err)
	}
}

// endHistory queues the removal of the history, and returns what else the stack has. If a deploy may still create
// services, it carries out that removal first.
func (r *stackRemoval) endHistory(ctx context.Context) (*stackState, error) {
	api.ReadAhead(ctx, r.node, stateReads(r.node, r.stack)...)
	history, err := api.New(r.node).Deploys(ctx, r.stack)
	if err != nil {
		r.fail(fmt.Errorf("remove the history: %w", err))
	}
	for i := range history {
		r.history = append(r.history, &history[i])
	}
	if len(history) > 0 {
		r.add(objectRemoval{kind: kindHistory})
	}

	have, err := readStack(ctx, r.node, r.stack)
	if err != nil || isSettled(history, have) {
		return have, err
	}

	if err := r.send(ctx); err != nil {
		return nil, err
	}
	api.ReadAhead(ctx, r.node, stateReads(r.node, "")...)
	return readStack(ctx, r.node, r.stack)
}

// isSettled reports whether have lacks no service that a deploy has created, or will create. It may have been read a
// moment before the history.
func isSettled(history []state.Deploy, have *stackState) bool {
	if len(history) == 0 {
		return true
	}

	isUnfinished := func(d state.Deploy) bool { return d.Unfinished() }
	isMissing := func(s state.DeployedService) bool { return have.services[s.Spec.Name].ID == "" }
	last := history[len(history)-1]
	return !slices.ContainsFunc(history, isUnfinished) && !slices.ContainsFunc(last.Services, isMissing)
}

func (r *stackRemoval) addContents(have *stackState) {
	for _, k := range stackContents {
		for _, c := range *k.listIn(have) {
			if c.Spec.Labels[compose.LabelStack] == r.stack {
				r.add(objectRemoval{kind: k.Name, name: c.Spec.Name, id: c.ID})
			}
		}
	}
}

func (r *stackRemoval) addNetworks(have *stackState) {
	for _, name := range slices.Sorted(maps.Keys(have.networks)) {
		n := have.networks[name]
		if n.Labels[compose.LabelStack] != r.stack {
			continue
		}

		if user := otherUser(have, n); user != "" {
			r.fail(fmt.Errorf("remove network %s: service %s, which is not part of this stack, uses it", name, user))
		} else {
			r.add(objectRemoval{kind: "network", name: name, id: n.ID})
		}
	}
}

// otherUser returns a service outside the stack that uses a network, or "".
func otherUser(have *stackState, n network.Summary) string {
	uses := func(a swarm.NetworkAttachmentConfig) bool { return a.Target == n.ID || a.Target == n.Name }
	for _, s := range have.all {
		if _, ours := have.services[s.Spec.Name]; !ours && slices.ContainsFunc(s.Spec.TaskTemplate.Networks, uses) {
			return s.Spec.Name
		}
	}
	return ""
}

// send carries out the queue. It returns an error only if the node has stopped answering.
func (r *stackRemoval) send(ctx context.Context) error {
	queue := r.queue
	r.queue = nil
	requests := make([]api.Request, len(queue))
	for i, o := range queue {
		requests[i] = r.request(o)
	}

	err := api.New(r.node).Pipeline(ctx, requests, func(i int, err error) { r.finish(ctx, queue[i], err) })
	if err == nil {
		return nil
	}
	return &command.IncompleteError{
		Err:       errors.Join(append(r.failed, err)...),
		Remaining: "The stack may be removed in part. It is safe to run the same command again.",
	}
}

func (r *stackRemoval) request(o objectRemoval) api.Request {
	if o.kind == kindHistory {
		return api.RouteRemoveDeploys.For(r.stack)
	}

	path := fmt.Sprintf("/v%s/%ss/%s", r.node.ClientVersion(), o.kind, o.id)
	return api.Request{Method: http.MethodDelete, Path: path}
}

// finish handles the node's response to a removal.
func (r *stackRemoval) finish(ctx context.Context, o objectRemoval, err error) {
	if o.kind == kindHistory {
		if err != nil {
			r.fail(fmt.Errorf("remove the history: %w", err))
		}
		return
	}

	fmt.Fprintln(r.p.Out, "Removing", o.kind, o.name)
	if o.kind == "network" && err != nil && !errdefs.IsNotFound(err) {
		err = removeFreeNetwork(ctx, r.node, o.id)
	}
	if err != nil && !errdefs.IsNotFound(err) {
		r.fail(fmt.Errorf("remove %s %s: %w", o.kind, o.name, err))
	}
}
