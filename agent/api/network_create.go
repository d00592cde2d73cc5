package api

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	timetypes "github.com/docker/docker/api/types/time"

	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	minMTU = 576
	maxMTU = 65535
)

func ignoreNotFound(err error) error {
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// createNetwork creates an overlay network. If the request has no subnet, the leader's allocator chooses one.
func (b *Backend) createNetwork(req network.CreateRequest) (network.CreateResponse, error) {
	spec, err := networkSpec(req)
	if err != nil {
		return network.CreateResponse{}, err
	}
	reserved, err := auxAddresses(req.IPAM)
	if err != nil {
		return network.CreateResponse{}, err
	}
	resp := network.CreateResponse{ID: state.NewID()}
	err = b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if v.NetworkByName(spec.Name) != nil {
			return nil, nameTaken(spec.Name)
		}
		if cur := ingressNetwork(v); spec.Ingress && cur != nil {
			return nil, conflict("ingress network (%s) is already present", cur.ID)
		}
		warning, err := checkOverlap(v, spec)
		if err != nil {
			return nil, err
		}
		resp.Warning = warning
		return []state.Op{
			{Action: state.Create, Object: &state.Network{ID: resp.ID, Spec: spec, Reserved: reserved}},
		}, nil
	})
	return resp, err
}

// networkSpec converts and validates a request by itself.
func networkSpec(req network.CreateRequest) (swarm.NetworkSpec, error) {
	var none swarm.NetworkSpec
	if predefinedNetwork(req.Name) {
		return none, forbidden("%s is a pre-defined network and cannot be created", req.Name)
	}
	if err := validateName(req.Name); err != nil {
		return none, err
	}
	if err := unsupportedNetwork(req); err != nil {
		return none, err
	}
	if _, ok := req.Labels["com.docker.swarm.internal"]; ok {
		return none, forbidden("label com.docker.swarm.internal is for predefined internal networks and cannot be " +
			"applied by users")
	}
	if req.Ingress && req.Attachable {
		return none, invalid("ingress network cannot be attachable")
	}
	if v, ok := req.Options[state.OptionMTU]; ok {
		if mtu, err := strconv.Atoi(v); err != nil || mtu < minMTU || mtu > maxMTU {
			return none, invalid("invalid %s %q: must be between %d and %d", state.OptionMTU, v, minMTU, maxMTU)
		}
	}
	spec := swarm.NetworkSpec{
		Annotations:         swarm.Annotations{Name: req.Name, Labels: labels(req.Labels)},
		DriverConfiguration: &swarm.Driver{Name: overlay, Options: req.Options},
		IPv6Enabled:         req.EnableIPv6 != nil && *req.EnableIPv6,
		Internal:            req.Internal, Attachable: req.Attachable, Ingress: req.Ingress,
		Scope: scopeSwarm,
	}
	var err error
	spec.IPAMOptions, err = ipamOptions(req.IPAM, spec.IPv6Enabled)
	return spec, err
}

func unsupportedNetwork(req network.CreateRequest) error {
	switch {
	case req.Scope != "" && req.Scope != scopeSwarm:
		return forbidden("cannot downgrade network scope for %s networks",
			cmp.Or(req.Driver, overlay)) // libnetwork's text
	case req.Driver != overlay && req.Driver != "":
		return notSupported("a swarm network with driver %q is not supported in swarm mode: use overlay", req.Driver)
	case req.ConfigOnly || req.ConfigFrom != nil && req.ConfigFrom.Network != "":
		return notSupported("a swarm network by configuration (--config-only, --config-from) is not supported yet")
	case req.EnableIPv4 != nil && !*req.EnableIPv4:
		return notSupported("IPv4 cannot be disabled in a Swarm scoped network")
	}
	return nil
}

// checkOverlap rejects subnets that overlap with those of another network or of the mesh. For an overlap with a node's
// own routes it returns a warning.
func checkOverlap(v state.View, spec swarm.NetworkSpec) (warning string, err error) {
	for _, want := range subnetsOf(spec.IPAMOptions) {
		for _, n := range v.Networks() {
			if !visibleNetwork(n) {
				continue // its subnet is free when its last task has ended; the allocator waits for that
			}
			for _, have := range append(subnetsOf(n.IPAM), subnetsOf(n.Spec.IPAMOptions)...) {
				if want.Overlaps(have) {
					return "", forbidden("invalid pool request: Pool overlaps with other one on this address space: "+
						"%s overlaps with %s of network %s", want, have, n.Spec.Name)
				}
			}
		}
		if c := v.Cluster(); c != nil && c.MeshSubnet.IsValid() && want.Overlaps(c.MeshSubnet) {
			return "", forbidden("invalid pool request: Pool overlaps with other one on this address space: %s "+
				"overlaps with %s, the nodes' own addresses in the mesh", want, c.MeshSubnet)
		}
		for _, n := range v.Nodes() {
			for _, p := range n.HostPrefixes {
				if want.Overlaps(p) {
					warning = fmt.Sprintf("%s overlaps with %s, which node %s routes itself: tasks in this network "+
						"cannot reach hosts there", want, p, n.Name())
				}
			}
		}
	}
	return warning, nil
}

// removeNetwork hides a network. The leader deletes it when no task uses it any more.
func (b *Backend) removeNetwork(term string) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old, err := findNetwork(v, term)
		if err != nil {
			return nil, err
		}
		if old.Spec.Ingress {
			for _, s := range v.Services() {
				if visibleService(s) && needsIngress(s) {
					return nil, invalid("ingress network cannot be removed because service %s depends on it",
						s.Spec.Name)
				}
			}
		}
		if who := usedBy(v, old); who != "" {
			return nil, invalid("network %s is in use by %s", old.Spec.Name, who)
		}
		return []state.Op{removal(old)}, nil
	})
}

func removal(old *state.Network) state.Op {
	n := old.Clone()
	n.PendingDelete = true
	return updateOp(n, false)
}

func needsIngress(s *state.Service) bool {
	if s.Spec.EndpointSpec == nil {
		return false
	}
	for _, p := range s.Spec.EndpointSpec.Ports {
		if state.Ingress(p) {
			return true
		}
	}
	return false
}

// pruneNetworks removes all unused networks, except the ingress network.
func (b *Backend) pruneNetworks(f filters.Args) (network.PruneReport, error) {
	report := network.PruneReport{NetworksDeleted: []string{}}
	if err := f.Validate(set("label", "label!", "until")); err != nil {
		return report, err
	}
	until, err := b.untilFilter(f)
	if err != nil {
		return report, err
	}
	err = b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		report.NetworksDeleted = []string{}
		var ops []state.Op
		for _, n := range v.Networks() {
			if !visibleNetwork(n) || n.Spec.Ingress || usedBy(v, n) != "" ||
				!until.IsZero() && n.CreatedAt.After(until) ||
				f.Contains("label") && !f.MatchKVList("label", n.Spec.Labels) ||
				f.Contains("label!") && f.MatchKVList("label!", n.Spec.Labels) {
				continue
			}
			ops = append(ops, removal(n))
			report.NetworksDeleted = append(report.NetworksDeleted, n.Spec.Name)
		}
		return ops, nil
	})
	return report, err
}

func (b *Backend) untilFilter(f filters.Args) (time.Time, error) {
	values := f.Get("until")
	switch len(values) {
	case 0:
		return time.Time{}, nil
	case 1:
	default:
		return time.Time{}, invalid("more than one until filter specified")
	}
	ts, err := timetypes.GetTimestamp(strings.TrimSpace(values[0]), b.now())
	if err != nil {
		return time.Time{}, invalid("until filter: %w", err)
	}
	sec, nsec, err := timetypes.ParseTimestamps(ts, 0)
	return time.Unix(sec, nsec), errors.Join(err)
}
