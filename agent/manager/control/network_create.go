package control

import (
	"fmt"
	"slices"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/internal/dockertime"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func ignoreNotFound(err error) error {
	if cerrdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// CreateNetwork creates an overlay network. If the request has no subnet, the leader's allocator chooses one.
func (b *Backend) CreateNetwork(req network.CreateRequest) (network.CreateResponse, error) {
	req.Labels = scope.WithStack(b.scope, req.Name, req.Labels)
	spec, err := validate.NetworkSpec(req)
	if err != nil {
		return network.CreateResponse{}, err
	}
	reserved, err := validate.AuxAddresses(req.IPAM)
	if err != nil {
		return network.CreateResponse{}, err
	}
	resp := network.CreateResponse{ID: state.NewID()}
	err = b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if v.NetworkByName(spec.Name) != nil {
			return nil, NameTaken(spec.Name)
		}
		if cur := ingressNetwork(v); spec.Ingress && cur != nil {
			return nil, apierr.Conflict("ingress network (%s) is already present", cur.ID)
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

// checkOverlap rejects subnets that overlap with those of another network or of the mesh. For an overlap with a node's
// own routes it returns a warning.
func checkOverlap(v state.View, spec swarm.NetworkSpec) (warning string, err error) {
	for _, want := range validate.SubnetsOf(spec.IPAMOptions) {
		const refusal = "invalid pool request: Pool overlaps with other one on this address space: %s overlaps with %s"
		if taken, owner := sched.Overlap(v, want); owner != nil {
			return "", apierr.Forbidden(refusal+" of network %s", want, taken, owner.Spec.Name)
		} else if taken.IsValid() {
			return "", apierr.Forbidden(refusal+", the nodes' own addresses in the mesh", want, taken)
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

// RemoveNetwork hides a network. The leader deletes it when no task uses it any more.
func (b *Backend) RemoveNetwork(term string) error {
	return change(b, findNetwork, term, func(v state.View, old *state.Network) ([]state.Op, error) {
		if old.Spec.Ingress {
			for _, s := range v.Services() {
				if visibleService(s) && needsIngress(s) {
					return nil, apierr.Invalid("ingress network cannot be removed because service %s depends on it",
						s.Spec.Name)
				}
			}
		}
		if who := usedBy(v, old); who != "" {
			return nil, apierr.Invalid("network %s is in use by %s", old.Spec.Name, who)
		}
		return []state.Op{removal(old)}, nil
	})
}

func removal(old *state.Network) state.Op {
	n := old.Clone()
	n.PendingDelete = true
	return updateOp(n)
}

func needsIngress(s *state.Service) bool {
	if s.Spec.EndpointSpec == nil {
		return false
	}
	return slices.ContainsFunc(s.Spec.EndpointSpec.Ports, state.Ingress)
}

// PruneNetworks removes all unused networks, except the ingress network.
func (b *Backend) PruneNetworks(f filters.Args) (network.PruneReport, error) {
	report := network.PruneReport{NetworksDeleted: []string{}}
	if err := f.Validate(set("label", "label!", "until")); err != nil {
		return report, err
	}
	until, err := dockertime.Until(f, b.Now())
	if err != nil {
		return report, apierr.Invalid("%w", err)
	}
	err = b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		report.NetworksDeleted = []string{}
		var ops []state.Op
		for _, n := range v.Networks() {
			if !visibleNetwork(n) || n.Spec.Ingress || usedBy(v, n) != "" {
				continue
			}
			tooNew := !until.IsZero() && n.CreatedAt.After(until)
			if tooNew || !MatchPruneLabels(f, n.Spec.Labels) {
				continue
			}
			ops = append(ops, removal(n))
			report.NetworksDeleted = append(report.NetworksDeleted, n.Spec.Name)
		}
		return ops, nil
	})
	return report, err
}

// MatchPruneLabels applies the filters label and label! of a request to prune.
func MatchPruneLabels(f filters.Args, labels map[string]string) bool {
	excluded := f.Contains("label!") && f.MatchKVList("label!", labels)
	return f.MatchKVList("label", labels) && !excluded
}

// NameTaken returns the error for a network name that is in use, with the text of Docker's libnetwork.
func NameTaken(name string) error {
	exists := reason.Sprintf("network with name %s already exists", name).As(reason.NetworkExists)
	return apierr.Conflict("%w", exists.Err())
}
