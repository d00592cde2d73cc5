package dataplane

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/netstack"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// TaskAttacher connects tasks' sandboxes to the data plane; it implements executor.Network.
type TaskAttacher struct {
	plane *Plane

	mu    sync.Mutex
	tasks map[string]*attachment
}

// attachment is what one task has in the data plane: its links and its name server.
type attachment struct {
	closers []io.Closer
	// sandbox identifies the sandbox by its DNS socket, which no other sandbox has.
	sandbox os.FileInfo
	// container is the user's container (docker run --network) that the task attaches, if any. The tasks of one
	// container share the address of their name servers, so each server answers for the networks of all these tasks.
	container string
	networks  []string
	internal  bool // all of the task's own networks are internal
	egress    *firewall.Filter
}

func (a *attachment) Close() error {
	var errs []error
	for _, c := range a.closers {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// Attach connects a sandbox's devices and DNS sockets to the data plane, replacing those of an earlier sandbox of the
// task. A sandbox that is already attached keeps its flows. Attach takes ownership of the handover's files, even if it
// fails.
func (a *TaskAttacher) Attach(ctx context.Context, t state.AssignedTask, h *sandbox.Handover) error {
	defer h.Close() // closes the files that were not taken over
	att := &attachment{}
	att.sandbox, _ = h.DNSUDP.Stat() // connect reports a socket that is missing
	a.mu.Lock()
	old := a.tasks[t.Task.ID]
	a.mu.Unlock()
	if old != nil && os.SameFile(old.sandbox, att.sandbox) {
		return nil
	}
	a.Detach(t.Task.ID)
	flows, err := a.flows(ctx, t.Task.ID)
	if err != nil {
		return err
	}
	att.egress = a.plane.egress.open(t)
	if err := a.connect(att, t, h, flows); err != nil {
		a.plane.egress.close(t.Task.ID)
		return errors.Join(err, att.Close())
	}
	a.plane.recordOpenPorts(ctx, t.Task.ID, att.egress, flows)
	a.mu.Lock()
	a.tasks[t.Task.ID] = att
	a.mu.Unlock()
	return nil
}

// flows returns the task's open connections. A new task has none. A task that a restarted agent takes over may have
// connections to VIPs, and the data plane must find their backends again before it forwards a packet. It resets those
// that have ended with the last agent.
func (a *TaskAttacher) flows(ctx context.Context, task string) ([]netstack.FlowKey, error) {
	sockets, err := sandbox.Sockets(ctx, a.plane.sandboxDir(task))
	if err != nil {
		return nil, fmt.Errorf("list the task's connections: %w", err)
	}
	out := make([]netstack.FlowKey, len(sockets))
	for i, s := range sockets {
		out[i] = netstack.FlowKey{Protocol: "tcp", Client: s.Local, VIP: s.Remote}
	}
	return out, nil
}

func (a *TaskAttacher) connect(
	att *attachment, t state.AssignedTask, h *sandbox.Handover, flows []netstack.FlowKey,
) error {
	att.container, _ = state.AttachedTo(&t.Spec)
	for _, d := range h.Devices {
		att.networks = append(att.networks, d.NetworkID)
	}
	att.internal = isInternal(&t.Spec, att.networks, a.plane.Assignments.Network)

	for i := range h.Devices {
		d := &h.Devices[i]
		c := linkConfig(t.Task.ID, *d, swapsOf(t, *d), flows)
		c.Sockets, c.Egress = h.TaskSockets, att.egress
		if n, ok := a.plane.Assignments.Network(d.NetworkID); att.internal && (!ok || n.Ingress) {
			c.Internal = func() bool { return a.staysInternal(att) }
		}
		d.File = nil // the link owns the file from here on
		link, err := a.plane.Stack.Attach(c)
		if err != nil {
			return fmt.Errorf("attach %s: %w", d.Name, err)
		}
		att.closers = append(att.closers, link)
	}
	return a.serveDNS(att, t, h)
}

// isInternal reports whether all of a task's own networks are internal. The ingress network is not its own, and leads
// outside only for a service that has no other.
func isInternal(spec *swarm.TaskSpec, networks []string, find func(id string) (state.AssignedNetwork, bool)) bool {
	if len(executor.LocalNetworks(spec)) > 0 {
		return false
	}

	hasOwn := spec.NetworkAttachmentSpec != nil // a container that has left its last network stays inside
	for _, id := range networks {
		n, isKnown := find(id)
		if isKnown && !n.Internal && !n.Ingress {
			return false
		}
		hasOwn = hasOwn || !n.Ingress
	}
	return hasOwn
}

// staysInternal reports whether an internal attachment still is. A container may join another network as it runs.
func (a *TaskAttacher) staysInternal(att *attachment) bool {
	if att.container == "" {
		return true
	}

	_, internal := a.shared(att)
	return internal
}

// shared returns the networks of all tasks that connect the same container as att, and whether all are internal.
func (a *TaskAttacher) shared(att *attachment) (networks []string, internal bool) {
	networks, internal = slices.Clone(att.networks), att.internal
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range a.tasks {
		if o.container == att.container && o != att {
			networks = append(networks, o.networks...)
			internal = internal && o.internal
		}
	}
	if len(networks) > len(att.networks) {
		slices.Sort(networks) // all servers give the same answer
	}
	return networks, internal
}

// serveDNS answers the task's queries at 127.0.0.11, on the sockets that the sandbox opened there.
func (a *TaskAttacher) serveDNS(att *attachment, t state.AssignedTask, h *sandbox.Handover) error {
	if h.DNSUDP == nil || h.DNSTCP == nil {
		return errors.New("the sandbox passed no DNS sockets")
	}
	upstream, err := upstreams(t)
	if err != nil {
		return err
	}
	udp, tcp, err := h.DNS()
	if err != nil {
		return err
	}
	cfg := netstack.DNSConfig{
		TaskID:     t.Task.ID,
		Service:    t.Task.ServiceID,
		NetworkIDs: att.networks,
		Stack:      t.ServiceLabels[state.LabelStack],
		UDP:        udp,
		TCP:        tcp,
		Upstream:   upstream,
		Inside:     h,
		Internal:   att.internal,
		Egress:     att.egress,
	}
	if att.container != "" {
		cfg.Shared = func() ([]string, bool) { return a.shared(att) }
	}
	if len(h.Servers) > 0 {
		cfg.Upstream = h.Servers
		cfg.EngineUpstream = true
	}
	dns, err := a.plane.Stack.ServeDNS(cfg)
	if err != nil {
		return fmt.Errorf("serve DNS: %w", err)
	}
	att.closers = append(att.closers, dns)
	return nil
}

// Detach removes a task from the data plane. Unknown tasks are ignored.
func (a *TaskAttacher) Detach(taskID string) {
	a.mu.Lock()
	att := a.tasks[taskID]
	delete(a.tasks, taskID)
	a.mu.Unlock()
	if att != nil {
		_ = att.Close() // the links end either way
		a.plane.egress.close(taskID)
	}
}

// Attached returns the IDs of the tasks that are attached.
func (a *TaskAttacher) Attached() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Keys(a.tasks))
}

func linkConfig(task string, d sandbox.Device, swaps netstack.Swaps, flows []netstack.FlowKey) netstack.LinkConfig {
	c := netstack.LinkConfig{
		TaskID:    task,
		NetworkID: d.NetworkID,
		Swaps:     swaps,
		File:      d.File,
		MAC:       d.MAC,
		MTU:       d.MTU,
		Kind:      netstack.TUN,
	}
	switch d.Kind {
	case sandbox.KindPacket:
		c.Kind = netstack.Packet
	case sandbox.KindPair:
		c.Kind = netstack.SocketPair
	}
	for _, p := range d.Addrs {
		c.Addrs = append(c.Addrs, swaps.Addr(p.Addr()))
	}
	for _, f := range flows {
		f.Client, f.VIP = swaps.AddrPort(f.Client), swaps.AddrPort(f.VIP)
		if slices.Contains(c.Addrs, f.Client.Addr()) {
			c.Flows = append(c.Flows, f)
		}
	}
	return c
}

// swapsOf pairs the fixed addresses on a task's device with the addresses that the leader has given the task.
func swapsOf(t state.AssignedTask, d sandbox.Device) (swaps netstack.Swaps) {
	i := slices.IndexFunc(t.Task.Networks, func(a state.Attachment) bool { return a.NetworkID == d.NetworkID })
	if i < 0 {
		return nil
	}

	for _, fixed := range state.TaskFixedAddresses(&t.Spec) {
		isOnDevice := slices.ContainsFunc(d.Addrs, func(p netip.Prefix) bool { return p.Addr() == fixed })
		for _, own := range t.Task.Networks[i].Addresses {
			if isOnDevice && own.Addr().Is4() == fixed.Is4() {
				swaps = append(swaps, netstack.Swap{Own: own.Addr(), Fixed: fixed})
			}
		}
	}
	return swaps
}

// upstreams are the name servers of the service's spec, without the node's own; empty = the host's.
func upstreams(t state.AssignedTask) ([]netip.AddrPort, error) {
	if t.Spec.ContainerSpec == nil || t.Spec.ContainerSpec.DNSConfig == nil {
		return nil, nil
	}
	var out []netip.AddrPort
	for _, s := range t.Spec.ContainerSpec.DNSConfig.Nameservers {
		a, err := netip.ParseAddr(s)
		if err != nil {
			return nil, fmt.Errorf("--dns %s: not an IP address", s)
		}
		a = a.Unmap()
		if a.String() != sandbox.DNSAddr && a.String() != sandbox.SecondDNSAddr {
			out = append(out, netip.AddrPortFrom(a, 53))
		}
	}
	return out, nil
}
