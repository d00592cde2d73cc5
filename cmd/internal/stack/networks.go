package stack

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
)

// planNetworks checks external networks and creates missing ones. Existing networks are not changed, as with Docker.
func (plan *stackPlan) planNetworks(ctx context.Context) error {
	for _, n := range plan.stack.Networks {
		have, there := plan.have.networks[n.Name]
		switch {
		case n.External && !container.NetworkMode(n.Name).IsUserDefined():
		case n.External && !there:
			if err := plan.externalNetwork(ctx, n.Name); err != nil {
				return err
			}
		case n.External:
		case there:
			if err := checkNetworkUnchanged(n, have); err != nil {
				return err
			}
			plan.add(planStep{do: doKeep, kind: "network", name: n.Name, why: networkDrift(n.Options, have)})
		default:
			plan.add(planStep{do: doCreate, kind: "network", name: n.Name, change: changeTo(networkRequest(n)),
				run: func(ctx context.Context) error { return plan.createNetwork(ctx, n) }})
		}
	}
	return nil
}

// createNetwork creates a network, unless another deploy of the stack has just done so.
func (plan *stackPlan) createNetwork(ctx context.Context, n compose.Network) error {
	_, refusal := plan.node.NetworkCreate(ctx, n.Name, n.Options)
	if !errdefs.IsConflict(refusal) {
		return refusal
	}
	have, err := plan.node.NetworkInspect(ctx, n.Name, network.InspectOptions{Scope: "swarm"})
	if err != nil || have.Labels[compose.LabelStack] != plan.stack.Name {
		return refusal
	}
	return nil
}

// externalNetwork returns the reason why an external network is not in the list of the swarm's networks.
func (plan *stackPlan) externalNetwork(ctx context.Context, name string) error {
	n, err := plan.node.NetworkInspect(ctx, name, network.InspectOptions{})
	switch {
	// the node also finds objects by the beginning of their IDs
	case errdefs.IsNotFound(err), err == nil && n.Name != name && n.ID != name:
		return fmt.Errorf("network %q is declared as external, but could not be found: create it with `meshswarm "+
			"network create %s`", name, name)
	case err != nil:
		return err
	case n.Scope != "swarm":
		return fmt.Errorf("network %q is declared as external, but it is not in the right scope: %q instead of "+
			"\"swarm\". Stop the containers in it (`docker compose down`), then run `docker network rm %[1]s` on the "+
			"node, and `meshswarm network create %[1]s`", name, n.Scope)
	case n.ID == name:
		return nil
	}
	return fmt.Errorf("network %q is declared as external, but it belongs to Docker's swarm: create one for this "+
		"swarm with `meshswarm network create %[1]s`", name)
}

// checkNetworkUnchanged refuses to keep a network whose isolation or subnets differ from the files.
func checkNetworkUnchanged(n compose.Network, have network.Summary) error {
	var differs string
	switch subnet := missingSubnet(n.Options, have); {
	case have.Internal && !n.Options.Internal:
		differs = "is internal"
	case !have.Internal && n.Options.Internal:
		differs = "is not internal"
	case subnet != "":
		differs = "does not have the subnet " + subnet
	default:
		return nil
	}

	return fmt.Errorf("network %s %s, unlike in the files, and cannot be changed: give %s another name under the "+
		"top-level networks, such as `name: %[1]s-2`, which moves the services to a new network\nnothing was changed",
		n.Name, differs, n.Key)
}

// missingSubnet returns a subnet of the files that a network lacks, or "".
func missingSubnet(want network.CreateOptions, have network.Summary) string {
	for _, c := range pointer.Value(want.IPAM).Config {
		subnet, err := netip.ParsePrefix(c.Subnet)
		isStored := func(h network.IPAMConfig) bool { return h.Subnet == subnet.Masked().String() }
		if err == nil && !slices.ContainsFunc(have.IPAM.Config, isStored) {
			return c.Subnet
		}
	}
	return ""
}

// networkDrift says how an existing network differs from the files in what does not affect the services.
func networkDrift(want network.CreateOptions, have network.Summary) string {
	if want.Attachable == have.Attachable {
		return ""
	}
	return "it stays as it is, although the files differ in attachable: remove the stack first to change a network"
}
