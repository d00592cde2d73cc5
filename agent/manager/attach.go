package manager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxAttachmentTasks bounds the attachment tasks of one node.
	maxAttachmentTasks = 1000
	// maxAttached bounds the networks and the ports of one container, and its aliases in each network.
	maxAttached = 64
	// addressPatience is how long the leader waits until the task has its addresses.
	addressPatience = 3 * time.Second
	// endPatience is how long the leader waits until the container's previous tasks have ended.
	endPatience = 10 * time.Second
)

// AttachRequest asks the leader to attach a container of `docker run --network` to the swarm's networks. The leader
// represents the container as a task without a service, which holds its addresses and ports.
type AttachRequest struct {
	Name     string                  `json:"Name"`
	Spec     swarm.TaskSpec          `json:"Spec"`
	Ports    []swarm.PortConfig      `json:"Ports"`
	Networks []state.AttachedNetwork `json:"Networks"`
}

type attachAnswer struct {
	TaskID string `json:"TaskID"`
}

// Attachable returns the networks that take containers of `docker run --network`.
func (c Client) Attachable(ctx context.Context) ([]state.AssignedNetwork, error) {
	var out []state.AssignedNetwork
	err := c.call(ctx, rpc.PathAttachable, struct{}{}, &out)
	return out, err
}

// Attach makes a task for a container on the calling node, and returns its ID when it has its addresses.
func (c Client) Attach(ctx context.Context, req AttachRequest) (taskID string, err error) {
	var out attachAnswer
	err = c.call(ctx, rpc.PathAttach, req, &out)
	return out.TaskID, err
}

// Detach asks the leader to remove the task of a container.
func (c Client) Detach(ctx context.Context, taskID string) error {
	return c.call(ctx, rpc.PathDetach, attachAnswer{taskID}, nil)
}

type disconnectRequest struct {
	TaskID    string `json:"TaskID"`
	NetworkID string `json:"NetworkID"`
}

// Disconnect takes one network away from the task of a container.
func (c Client) Disconnect(ctx context.Context, taskID, networkID string) error {
	return c.call(ctx, rpc.PathDisconnect, disconnectRequest{taskID, networkID}, nil)
}

func (c *Cluster) attachRoutes(s *rpc.Server) {
	s.Handle(rpc.PathAttachable, c.onLeader(c.serveAttachable))
	s.Handle(rpc.PathAttach, c.onLeader(c.serveAttach))
	s.Handle(rpc.PathDetach, c.onLeader(c.serveDetach))
	s.Handle(rpc.PathDisconnect, c.onLeader(c.serveDisconnect))
}

func (c *Cluster) serveAttachable(ctx context.Context, _ string, _ *http.Request) (any, error) {
	c.awaitSubnets(ctx)
	out := []state.AssignedNetwork{}
	for _, n := range c.store.View().Networks() {
		if n.Spec.Attachable && !n.PendingDelete && n.IPAM != nil {
			out = append(out, assign.Network(n))
		}
	}
	return out, nil
}

func (c *Cluster) serveAttach(ctx context.Context, node string, r *http.Request) (any, error) {
	var req AttachRequest
	if err := rpc.ReadJSON(r, &req); err != nil {
		return nil, err
	}
	id, err := c.attach(ctx, node, req)
	return attachAnswer{id}, err
}

func (c *Cluster) serveDetach(ctx context.Context, node string, r *http.Request) (any, error) {
	var req attachAnswer
	if err := rpc.ReadJSON(r, &req); err != nil {
		return nil, err
	}
	return struct{}{}, c.detach(ctx, node, req.TaskID)
}

func (c *Cluster) serveDisconnect(ctx context.Context, node string, r *http.Request) (any, error) {
	var req disconnectRequest
	if err := rpc.ReadJSON(r, &req); err != nil {
		return nil, err
	}
	return struct{}{}, c.changeAttachment(ctx, node, req.TaskID, func(t *state.Task) {
		t.Networks = slices.DeleteFunc(t.Networks,
			func(a state.Attachment) bool { return a.NetworkID == req.NetworkID })
	})
}

// awaitSubnets waits until new networks have their subnets. It does not wait for older networks that have none.
func (c *Cluster) awaitSubnets(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, addressPatience)
	defer cancel()
	_ = c.await(ctx, func(v state.View) bool {
		return !slices.ContainsFunc(v.Networks(), func(n *state.Network) bool {
			needsSubnet := n.Spec.Attachable && !n.PendingDelete && n.IPAM == nil
			return needsSubnet && time.Since(n.CreatedAt) < addressPatience
		})
	})
}

// codeRefused marks an answer that every other manager would give, too.
const codeRefused = "refused"

// refused is an answer for the user who runs the container.
func refused(format string, args ...any) error {
	return &rpc.Error{Status: http.StatusConflict, Code: codeRefused, Message: fmt.Sprintf(format, args...)}
}

// attach makes a task for a container of a node, and returns its ID when it has its addresses.
func (c *Cluster) attach(ctx context.Context, node string, req AttachRequest) (string, error) {
	if err := c.detachPrevious(ctx, node, req.Spec); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, addressPatience)
	defer cancel()
	t, r, err := newAttachmentTask(c.store.View(), node, req)
	if err != nil {
		return "", err
	}
	err = c.commit(ctx, state.Op{Action: state.Create, Object: r}, state.Op{Action: state.Create, Object: t})
	switch {
	case errors.Is(err, state.ErrTaken):
		return "", refused("an address that the container asks for was given to another just now: try again")
	case err != nil:
		return "", err
	}
	var last swarm.TaskStatus
	err = c.await(ctx, func(v state.View) bool {
		now := v.Task(t.ID)
		if now == nil {
			last.State, last.Err = swarm.TaskStateRemove, "the task is gone"
			return true
		}
		last = now.Status
		return state.Rank(last.State) >= state.Rank(swarm.TaskStateAssigned)
	})
	if err == nil && !state.Terminal(last.State) {
		for _, a := range t.Networks {
			if now := c.store.View().Task(t.ID); now != nil && !contains(now.Networks, a) {
				last.Err = fmt.Sprintf("address %s is not for containers: choose another, or none to be given one",
					a.Addresses[0].Addr())
			}
		}
		if last.Err == "" {
			return t.ID, nil
		}
	}
	if derr := c.detach(context.WithoutCancel(ctx), node, t.ID); derr != nil {
		c.log.Warn("give up a container's place in networks", "task", t.ID, "err", derr)
	}
	return "", refused("%s", cmp.Or(last.Err, "the leader did not assign addresses to the container in time"))
}

// contains reports whether a task got the addresses that were requested in one network.
func contains(got []state.Attachment, asked state.Attachment) bool {
	return slices.ContainsFunc(got, func(a state.Attachment) bool {
		return a.NetworkID == asked.NetworkID &&
			!slices.ContainsFunc(asked.Addresses, func(p netip.Prefix) bool { return !slices.Contains(a.Addresses, p) })
	})
}

// detachPrevious removes the tasks that the container had before: they may hold an address that it requests again. If
// spec only adds one network to the container (state.AttachedTo), only the task in that network is removed.
func (c *Cluster) detachPrevious(ctx context.Context, node string, spec swarm.TaskSpec) error {
	ctx, cancel := context.WithTimeout(ctx, endPatience)
	defer cancel()
	previous := func(v state.View) []*state.Task {
		return slices.DeleteFunc(v.TasksByNode(node), func(t *state.Task) bool { return !isPrevious(v, t, spec) })
	}
	for _, t := range previous(c.store.View()) {
		if err := c.detach(ctx, node, t.ID); err != nil {
			return err
		}
	}
	if err := c.await(ctx, func(v state.View) bool { return len(previous(v)) == 0 }); err != nil {
		return refused("the container still has its place in networks from before: %v", err)
	}
	return nil
}

// isPrevious reports whether t has not ended, and attaches the container that spec is about to attach again.
func isPrevious(v state.View, t *state.Task, spec swarm.TaskSpec) bool {
	if !t.Single() || state.Terminal(t.Status.State) {
		return false
	}
	r := v.Revision(t.ServiceID, t.SpecVersion)
	if r == nil || r.Spec.NetworkAttachmentSpec == nil || spec.NetworkAttachmentSpec == nil {
		return false
	}
	return strings.HasPrefix(r.Spec.NetworkAttachmentSpec.ContainerID+"/", spec.NetworkAttachmentSpec.ContainerID+"/")
}

// detach marks a node's attachment task for removal. A task that is already gone is no error.
func (c *Cluster) detach(ctx context.Context, node, id string) error {
	return c.changeAttachment(ctx, node, id, func(t *state.Task) {
		t.DesiredState = swarm.TaskStateRemove
		if state.Rank(t.Status.State) < state.Rank(swarm.TaskStateAssigned) { // its node never heard of it
			t.Status.State = swarm.TaskStateShutdown
		}
	})
}

// changeAttachment changes a task that a node has attached, unless it is being removed.
func (c *Cluster) changeAttachment(ctx context.Context, node, id string, change func(*state.Task)) error {
	return state.Transact(ctx, c.store, c.Propose, func(v state.View) (state.Batch, error) {
		t := v.Task(id)
		attachedByNode := t != nil && t.Single() && t.NodeID == node
		if !attachedByNode || t.DesiredState == swarm.TaskStateRemove {
			return state.Batch{}, nil
		}

		next := t.Clone()
		change(next)
		return state.UpdateBatch(next, time.Now()), nil
	})
}

// newAttachmentTask checks a node's request, and returns the task and its revision.
func newAttachmentTask(v state.View, node string, req AttachRequest) (*state.Task, *state.Revision, error) {
	singles := 0
	for _, t := range v.TasksByNode(node) {
		if t.Single() {
			singles++
		}
	}
	validName := req.Name != "" && len(req.Name) <= 255
	switch {
	case v.Node(node) == nil:
		return nil, nil, refused("the node is no member of the swarm")
	case singles >= maxAttachmentTasks:
		return nil, nil, refused("the node has %d containers in the swarm's networks already: run more as a service",
			singles)
	case !validName || len(req.Networks) > maxAttached || len(req.Ports) > maxAttached:
		return nil, nil, rpc.ErrBadRequest.With("a container needs a name, and has at most %d networks and ports",
			maxAttached)
	}
	id := state.NewID()
	t := &state.Task{
		ID: id, ServiceID: id, ServiceName: req.Name, SpecVersion: 1, NodeID: node,
		DesiredState: swarm.TaskStateRunning,
		Status:       swarm.TaskStatus{Timestamp: time.Now().UTC(), State: swarm.TaskStateNew, Message: "created"},
	}
	spec := req.Spec
	spec.Runtime = swarm.RuntimeNetworkAttachment
	spec.Networks, spec.Placement, spec.Resources = nil, nil, nil
	for _, a := range req.Networks {
		n := v.Network(a.ID)
		switch {
		case n == nil || n.PendingDelete:
			return nil, nil, refused("network %s not found", a.Name)
		case !n.Spec.Attachable:
			return nil, nil, refused("network %s not manually attachable: create it with --attachable, "+
				"or run a service", n.Spec.Name)
		case len(a.Aliases) > maxAttached:
			return nil, nil, rpc.ErrBadRequest.With("more than %d aliases", maxAttached)
		}
		spec.Networks = append(spec.Networks, swarm.NetworkAttachmentConfig{Target: n.ID, Aliases: a.Aliases})
		l := state.Attachment{NetworkID: n.ID, Aliases: a.Aliases}
		for _, addr := range a.Addrs {
			i := slices.IndexFunc(sched.Subnets(n), func(p netip.Prefix) bool { return p.Contains(addr) })
			switch {
			case i < 0:
				return nil, nil, refused("address %s is in no subnet of network %s", addr, n.Spec.Name)
			case v.Taken(n.ID, addr):
				return nil, nil, refused("address %s of network %s is in use", addr, n.Spec.Name)
			}
			l.Addresses = append(l.Addresses, netip.PrefixFrom(addr, sched.Subnets(n)[i].Bits()))
		}
		if len(l.Addresses) > 0 {
			t.Networks = append(t.Networks, l)
		}
	}
	r := &state.Revision{ServiceID: id, SpecVersion: 1, Spec: spec}
	if len(req.Ports) > 0 {
		r.Endpoint = &swarm.EndpointSpec{Mode: swarm.ResolutionModeDNSRR, Ports: req.Ports}
		for i := range req.Ports {
			req.Ports[i].PublishMode = swarm.PortConfigPublishModeHost
			if by := publisher(v, node, req.Name, req.Ports[i]); by != "" {
				return nil, nil, refused("port %d is already allocated: %s publishes it",
					req.Ports[i].PublishedPort, by)
			}
		}
	}
	return t, r, nil
}

// publisher returns what publishes a port on a node already, other than the container itself in an earlier run; "" if
// the port is free.
func publisher(v state.View, node, name string, want swarm.PortConfig) string {
	same := func(p swarm.PortConfig) bool {
		return p.PublishedPort == want.PublishedPort && state.Protocol(p) == state.Protocol(want)
	}
	for _, s := range v.Services() {
		if slices.ContainsFunc(s.Endpoint.Ports, func(p swarm.PortConfig) bool { return state.Ingress(p) && same(p) }) {
			return "service " + s.Spec.Name
		}
	}
	for _, t := range v.TasksByNode(node) {
		ending := state.Terminal(t.Status.State) || state.Rank(t.DesiredState) > state.Rank(swarm.TaskStateRunning)
		earlierRun := t.Single() && t.ServiceName == name
		if ending || earlierRun {
			continue
		}
		r := v.Revision(t.ServiceID, t.SpecVersion)
		if r == nil || r.Endpoint == nil {
			continue
		}
		taken := func(p swarm.PortConfig) bool { return !state.Ingress(p) && same(p) }
		if slices.ContainsFunc(t.Published(r.Endpoint).Ports, taken) {
			return "container " + t.Name()
		}
	}
	return ""
}
