package control

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/access/scope"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// A deployer is served by a copy of the Backend (For). Its handlers are the ordinary ones, and two things confine them:
// View returns only what the deployer sees, and transaction proposes only the ops that scope_guard.go allows.

// For returns the backend that serves one request of a deployer, a user who is limited to the stacks of scope s. It
// returns b itself if s is nil.
func (b *Backend) For(s *state.Scope) *Backend {
	if s == nil {
		return b
	}
	limited := *b
	limited.scope = s
	limited.HasNetwork = func(string) bool { return false }
	limited.engineVolumes = b.askEnginesOnce()
	limited.limitRegistries()
	return &limited
}

var listVolumes = state.VolumeRequest{Do: state.VolumesList}

// askEnginesOnce returns a function that lists the volumes of all nodes, and asks them at its first call.
func (b *Backend) askEnginesOnce() func() []api.SwarmVolume {
	return sync.OnceValue(func() []api.SwarmVolume {
		c, v, err := b.wholeView()
		if err != nil {
			return nil // a node that is no manager commits nothing either
		}
		return swarmVolumes(context.Background(), c, v.Nodes(), listVolumes).Volumes
	})
}

// wholeView is View, even for a deployer.
func (b *Backend) wholeView() (Cluster, state.View, error) {
	c, err := b.Manager()
	if err != nil {
		return nil, state.View{}, err
	}
	return c, c.Store().View(), nil
}

// visible returns what the caller sees of the whole swarm.
func (b *Backend) visible(v state.View) state.View {
	if b.scope == nil {
		return v
	}
	return scope.View(v, b.scope)
}

// decision returns the ops of a change, for a view.
type decision func(c Cluster, v state.View) ([]state.Op, error)

// errOthers replaces a refusal whose text would name something outside a deployer's stacks.
var errOthers = apierr.Conflict("this conflicts with something outside your stacks: ask an admin")

// decide returns the ops to propose for the whole swarm v. A deployer's change is decided on the deployer's own view,
// so that no answer reveals the rest. The decision also runs on the whole swarm, but only to detect conflicts.
func (b *Backend) decide(c Cluster, v state.View, decide decision) ([]state.Op, error) {
	if b.scope == nil {
		ops, err := decide(c, v)
		if err != nil {
			return nil, err
		}
		return recordAdminsOwners(v, ops)
	}
	_, conflict := decide(c, v) // first, because a decision leaves its results in the caller's variables
	ops, err := decide(c, b.visible(v))
	if err != nil {
		return nil, err
	}
	if ops, err = b.guard(v, ops); err != nil {
		return nil, err
	}
	if conflict != nil {
		return nil, errOthers
	}
	return ops, nil
}

// deployerWarnings warns an admin if a new or changed service lets deployers reach beyond their stacks.
func (b *Backend) deployerWarnings(v state.View, s *state.Service) []string {
	if b.scope != nil {
		return nil
	}
	return scope.Warnings(v, &s.Spec)
}

// checkStack returns everything in a stack's files that the caller may not deploy.
func (r request) checkStack() (any, error) {
	var stack api.StackCheck
	if err := httputils.ReadJSON(r.Request, &stack); err != nil {
		return nil, err
	}
	all := []api.Denial{}
	_, whole, err := r.wholeView()
	if err != nil || r.scope == nil {
		return all, err
	}
	g := r.newGuard(whole)
	for _, n := range stack.Networks {
		// Other mistakes are left to the dry run.
		if spec, err := validate.NetworkSpec(n); err == nil && r.view.NetworkByName(n.Name) == nil {
			all = append(all, g.checker.Network(&spec)...)
		}
	}
	for _, s := range stack.Secrets {
		if !hasOwnVersion(r.view, state.KindSecret, s.Annotations) || s.Driver != nil {
			all = append(all, g.secretDenials(&s, r.view.SecretByName(s.Name))...)
		}
	}
	for _, c := range stack.Configs {
		if !hasOwnVersion(r.view, state.KindConfig, c.Annotations) {
			all = append(all, g.checker.Config(&c, r.view.ConfigByName(c.Name))...)
		}
	}
	for _, s := range stack.Services {
		all = append(all, g.checker.Service(&s)...)
	}
	return all, nil
}

// hasOwnVersion reports whether a stack already has a version of a secret or config, which a deploy keeps or replaces.
func hasOwnVersion(v state.View, kind state.Kind, want swarm.Annotations) bool {
	return slices.ContainsFunc(v.Contents(kind), func(o state.Content) bool {
		a := o.Annotations()
		isVersion := a.Name == want.Name || a.Labels[state.LabelVersionOf] == want.Name
		return isVersion && a.Labels[state.LabelStack] == want.Labels[state.LabelStack]
	})
}

// visibleVolumes returns the volumes that the caller may see, without the details that reveal nodes' paths or other
// stacks.
func (b *Backend) visibleVolumes(v state.View, all []api.SwarmVolume) (own []api.SwarmVolume) {
	if b.scope == nil {
		return all
	}
	data := scope.DataOf(v, b.scope)
	for _, x := range all {
		if !data.Volumes[x.Name] && !b.scope.HasStack(x.Labels[state.LabelStack]) {
			continue
		}
		x.Mountpoint, x.Options, x.Status = "", nil, nil
		x.UsedBy = slices.DeleteFunc(slices.Clone(x.UsedBy), func(container string) bool {
			service, _, _ := strings.Cut(container, ".")
			return !data.Services[service]
		})
		own = append(own, x)
	}
	return own
}

// SwarmVolumes returns the volumes that the caller sees on all nodes.
func (b *Backend) SwarmVolumes(ctx context.Context) ([]api.SwarmVolume, error) {
	c, v, err := b.View()
	if err != nil {
		return nil, err
	}
	return b.visibleVolumes(v, swarmVolumes(ctx, c, v.Nodes(), listVolumes).Volumes), nil
}

// visibleSites returns the sites of the services that the caller sees. Their certificates may come from other sites.
func (r request) visibleSites() ([]api.Site, error) {
	_, whole, err := r.wholeView()
	if err != nil {
		return nil, err
	}
	return OwnSites(r.view, append(ListSites(whole, r.Now()), ListTaskCertificates(whole, r.Now())...)), nil
}

// OwnSites returns those of the sites whose services are in a view.
func OwnSites(v state.View, all []api.Site) []api.Site {
	return slices.DeleteFunc(slices.Clone(all), func(s api.Site) bool { return v.Service(s.ServiceID) == nil })
}

// sendProjectPaths is advice for an admin who has deployed on a node itself, where a project's paths remain bind
// mounts.
const sendProjectPaths = "If a path belongs to the project, give its mount `x-mount: send`, or `x-mount: copy` for a " +
	"writable one, and deploy again"

// admitDeployer checks the stacks of a new deployer. It returns the new value of state.Cluster.Owners, and a warning
// for each way in which these stacks reach a node or another stack. Without force, any such way is an error. For a
// changed deployer, before is its earlier scope, whose ways have been accepted.
func admitDeployer(
	v state.View, before, s *state.Scope, force bool, engines func() []api.SwarmVolume,
) (owners []state.Owner, warnings []string, _ error) {
	checker := scope.NewChecker(v, s, engines)
	exits := checker.Exits()
	if before != nil {
		accepted := scope.NewChecker(v, before, engines).Exits()
		exits = slices.DeleteFunc(exits, func(exit string) bool { return slices.Contains(accepted, exit) })
	}
	if len(exits) > 0 && !force {
		remedy := "Remove that, or accept it with --force"
		if checker.MountsNodePath() {
			remedy += "\n" + sendProjectPaths
		}
		return nil, nil, apierr.Conflict("the deployer could reach beyond %s:\n  %s\n%s", strings.Join(s.Stacks, ", "),
			strings.Join(exits, "\n  "), remedy)
	}
	for _, exit := range exits {
		warnings = append(warnings, "warning: the deployer can reach beyond its stacks: "+exit)
	}
	owners, err := scope.Record(v, checker.PresentClaims())
	if err != nil {
		return nil, nil, apierr.Conflict("%w", err)
	}
	return owners, warnings, nil
}

// SetFilter reports whether a user may read the snapshots that a set has of some volumes.
type SetFilter func(set *state.VolumeSet, volumes []string) bool

// MayReadSet returns the user's SetFilter. A deployer may read the volumes that belong to its stacks, while only its
// services use their set. v is the whole swarm.
func (b *Backend) MayReadSet(v state.View) SetFilter {
	if b.scope == nil {
		return func(*state.VolumeSet, []string) bool { return true }
	}

	checker := scope.NewChecker(v, b.scope, b.engineVolumes)
	return func(set *state.VolumeSet, volumes []string) bool {
		var stack string
		for _, user := range set.Users {
			s := v.ServiceByName(user.Service)
			if s == nil || !b.scope.HasStack(s.Spec.Labels[state.LabelStack]) {
				return false
			}
			stack = s.Spec.Labels[state.LabelStack]
		}
		isForeign := func(volume string) bool { return !checker.OwnsVolume(volume, stack) }
		return stack != "" && len(set.Paths) == 0 && !slices.ContainsFunc(volumes, isForeign)
	}
}
