package executor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
)

// sandboxNetwork connects sandboxes to the node's data plane. All sandboxes share it.
type sandboxNetwork struct {
	api      *client.Client
	dirs     sandboxDirs
	plane    Network
	find     func(id string) (state.AssignedNetwork, bool) // Config.Networks
	kind     sandbox.Kind
	mtu      int
	hostAddr netip.Addr

	// disconnects is set by Executor.Disconnect.
	disconnects atomic.Bool
	// removedDevices is the set of taskDevices that removeDevice has removed. A controller's copy of its task still
	// lists those networks.
	removedDevices sync.Map
}

type taskDevice struct{ taskID, networkID string }

// isRemoved reports whether removeDevice has taken a network away from a task.
func (sn *sandboxNetwork) isRemoved(taskID, networkID string) bool {
	_, removed := sn.removedDevices.Load(taskDevice{taskID, networkID})
	return removed
}

// removeDevice implements Executor.RemoveDevice.
func (sn *sandboxNetwork) removeDevice(
	ctx context.Context, t state.AssignedTask, networkID string, release func() error,
) error {
	id := t.Task.ID
	if err := release(); err != nil {
		return fmt.Errorf("%w: stop the container, disconnect it, and start it again", err)
	}
	sn.removedDevices.Store(taskDevice{id, networkID}, true)
	if err := sandbox.RemoveDevice(ctx, sn.dirs.of(id), networkID); err != nil {
		return err
	}
	h, err := sandbox.RequestHandover(ctx, sn.dirs.of(id))
	if err != nil {
		return err
	}
	sn.plane.Detach(id) // the other devices get their flows back, as after a restart of the node
	return sn.plane.Attach(ctx, t, h)
}

// hostGateway returns an address at which tasks reach the machine.
func (sn *sandboxNetwork) hostGateway(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	bridge, err := sn.api.NetworkInspect(ctx, "bridge", network.InspectOptions{})
	if err != nil && !cerrdefs.IsNotFound(err) { // Podman's has another name
		return "", wrap("look for the engine's default network", err)
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("list this machine's addresses: %w", err)
	}
	var own []netip.Addr
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && isReachableIPv4(p.Addr()) {
			own = append(own, p.Addr())
		}
	}
	if len(own) == 0 {
		return "", errors.New("this machine has no address that tasks reach")
	}
	return pickGateway(own, bridge.IPAM.Config, sn.hostAddr).String(), nil
}

// isReachableIPv4 reports whether tasks can reach the machine at one of its addresses.
func isReachableIPv4(a netip.Addr) bool { return a.Is4() && !a.IsLoopback() && !a.IsLinkLocalUnicast() }

// pickGateway chooses one of the machine's own addresses: the one in the engine's default network, because some
// programs listen only there, or otherwise the one by which others know the machine. The gateway that the engine
// reports may be in a network namespace that tasks cannot reach.
func pickGateway(own []netip.Addr, bridge []network.IPAMConfig, known netip.Addr) netip.Addr {
	for _, c := range bridge {
		subnet, err := netip.ParsePrefix(c.Subnet)
		if i := slices.IndexFunc(own, subnet.Contains); err == nil && i >= 0 {
			return own[i]
		}
	}
	if slices.Contains(own, known) {
		return known
	}
	return own[0]
}
