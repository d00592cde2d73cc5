package scope

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// maxOwners limits state.Cluster.Owners, and maxOwnedName each name, so that the swarm's object fits into a batch.
const (
	maxOwners    = 2000
	maxOwnedName = 255
)

// isStored reports whether the store knows of data in a volume.
func isStored(v state.View, volume string) bool {
	onNode := func(n *state.Node) bool { return n.Volume(volume) != nil }
	isLost := func(l state.LostVolume) bool { return l.Name == volume }
	hasSet := v.VolumeSetOf(volume) != nil || len(v.InPlaceSets(volume)) > 0
	return slices.ContainsFunc(v.Nodes(), onNode) || hasSet || slices.ContainsFunc(v.Cluster().LostVolumes, isLost)
}

// unnamedVolumes returns the volumes that nodes keep for the service with a name.
func unnamedVolumes(v state.View, service string) (names []string) {
	for _, n := range v.Nodes() {
		for _, p := range n.Paths {
			if p.Kind == state.PathKept && p.Service == service {
				names = append(names, p.Volume)
			}
		}
	}
	isService := func(u state.VolumeUser) bool { return u.Service == service }
	for _, set := range v.VolumeSets() {
		if set.Unnamed && slices.ContainsFunc(set.Users, isService) {
			names = append(names, set.Volumes...)
		}
	}
	return names
}

// isLive reports whether an ownership record is still needed: a service uses the name, or nodes have data under it.
// used is what all services use.
func isLive(v state.View, used *references, o state.Owner) bool {
	if o.Kind == state.KindService {
		return used.has(o.Kind, o.Name) || len(unnamedVolumes(v, o.Name)) > 0
	}
	return used.names[refer(o.Kind, o.Name)] || isStored(v, o.Name)
}

// ownerOf returns the stack that owns a name, or "".
func (c *Checker) ownerOf(kind state.Kind, name string) string {
	if c.owners == nil {
		c.owners = map[state.Owner]string{}
		for _, o := range liveOwners(c.v) {
			c.owners[state.Owner{Kind: o.Kind, Name: o.Name}] = o.Stack
		}
	}
	return c.owners[state.Owner{Kind: kind, Name: name}]
}

func liveOwners(v state.View) []state.Owner {
	used := referencesOf(v, ClaimedSpecs(v)...)
	return slices.DeleteFunc(slices.Clone(v.Cluster().Owners), func(o state.Owner) bool { return !isLive(v, used, o) })
}

// Claims returns ownership records for the service and volume names that specs claim for their stacks. Each spec must
// be a deployer's, and have passed Service.
func (c *Checker) Claims(specs ...*swarm.ServiceSpec) (claims []state.Owner) {
	for _, s := range specs {
		stack := stackOf(s)
		claims = append(claims, state.Owner{Kind: state.KindService, Name: s.Name, Stack: stack})
		for _, m := range pointer.Value(s.TaskTemplate.ContainerSpec).Mounts {
			if isPlain(m) && m.Source != "" && c.checkVolume(m.Source, stack) == "" {
				claims = append(claims, state.Owner{Kind: state.KindVolume, Name: m.Source, Stack: stack})
			}
		}
	}
	return claims
}

// PresentClaims is Claims for what the stacks of the scope have now.
func (c *Checker) PresentClaims() []state.Owner { return c.Claims(c.own...) }

// Record returns state.Cluster.Owners with the claims added, and without the records that are no longer needed. The
// first claim to a name wins.
func Record(v state.View, claims []state.Owner) ([]state.Owner, error) {
	owners := liveOwners(v)
	for _, claim := range claims {
		sameName := func(o state.Owner) bool { return o.Kind == claim.Kind && o.Name == claim.Name }
		if len(claim.Name) > maxOwnedName {
			return nil, fmt.Errorf("the name of a %s has at most %d bytes", claim.Kind, maxOwnedName)
		}
		if !slices.ContainsFunc(owners, sameName) {
			owners = append(owners, claim)
		}
	}
	if len(owners) > maxOwners {
		return nil, fmt.Errorf("the stacks of deployers can have %d services and volumes together: an admin has to "+
			"remove the volumes of stacks that are gone (`meshswarm volume ls`)", maxOwners)
	}
	return owners, nil
}

// WithoutDevices removes the ownership records of the volumes to which specs give a driver or options. Nodes keep those
// settings with the volume, so its owner would still reach the device after an admin has taken the mount away.
func WithoutDevices(v state.View, owners []state.Owner, specs []*swarm.ServiceSpec) []state.Owner {
	used := referencesOf(v, specs...)
	return slices.DeleteFunc(slices.Clone(owners), func(o state.Owner) bool {
		return o.Kind == state.KindVolume && used.has(kindDevice, o.Name)
	})
}

// IsActive reports whether a swarm has deployers, or names that their stacks own.
func IsActive(v state.View) bool {
	return v.Cluster() != nil && (len(v.Cluster().Owners) > 0 || len(deployers(v)) > 0)
}

// AdminClaims is Claims for an admin's specs, of any stack. The error is for a spec that would take over a deployer's
// data by accident, because two stacks give something the same name.
func AdminClaims(v state.View, specs ...*swarm.ServiceSpec) (claims []state.Owner, _ error) {
	owners, checkers := liveOwners(v), map[string]*Checker{}
	for _, s := range specs {
		if err := checkAdoption(v, owners, s); err != nil {
			return nil, err
		}
		stack := stackOf(s)
		if !slices.ContainsFunc(deployers(v), func(p state.User) bool { return p.Scope.HasStack(stack) }) {
			continue
		}
		if checkers[stack] == nil {
			checkers[stack] = NewChecker(v, &state.Scope{Stacks: []string{stack}}, nil)
		}
		claims = append(claims, checkers[stack].Claims(s)...)
	}
	return claims, nil
}

// checkAdoption refuses a spec that would take over a volume, or a service's unnamed volumes, that another stack owns.
func checkAdoption(v state.View, owners []state.Owner, s *swarm.ServiceSpec) error {
	stack, had := stackOf(s), referencesOf(v)
	if old := v.ServiceByName(s.Name); old != nil {
		had = referencesOf(v, &old.Spec)
	}
	for _, o := range owners {
		switch {
		case o.Stack == stack || had.has(o.Kind, o.Name):
		case o.Kind == state.KindService && o.Name == s.Name && len(unnamedVolumes(v, s.Name)) > 0:
			return fmt.Errorf("service %s would get the unnamed volumes that a deployer's stack %s has left under "+
				"that name: rename the service, or remove %s", s.Name, o.Stack,
				strings.Join(unnamedVolumes(v, s.Name), ", "))
		case o.Kind == state.KindVolume && declares(s, o.Name):
			return fmt.Errorf("volume %s belongs to stack %s, which a deployer controls: rename it in stack %s, or "+
				"write `external: true` to share it", o.Name, o.Stack, stack)
		}
	}
	return nil
}

// declares reports whether a service mounts a volume as one of its own stack, with the name that Compose derives.
func declares(s *swarm.ServiceSpec, volume string) bool {
	for _, m := range pointer.Value(s.TaskTemplate.ContainerSpec).Mounts {
		isDeclared := pointer.Value(m.VolumeOptions).Labels[state.LabelStack] != "" && hasPrefix(volume, stackOf(s))
		isNamed := m.Source == volume || (isTemplate(m.Source) && expansions(m.Source, s.Name).MatchString(volume))
		if isDeclared && isNamed {
			return true
		}
	}
	return false
}

// SameReferences reports whether two specs refer to the same objects, hosts and ports. It is false if a volume name is
// a template.
func SameReferences(v state.View, a, b *swarm.ServiceSpec) bool {
	x, y := referencesOf(v, a), referencesOf(v, b)
	return maps.Equal(x.names, y.names) && len(x.templates)+len(y.templates) == 0
}
