package scope

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// selection collects the objects that a deployer sees.
type selection struct {
	v       state.View
	scope   *state.Scope
	objects []state.Object
	// services and volumes are sets of names. used is the set of IDs of the other objects that the services use.
	services, volumes, used map[string]bool
	hosts, paths, images    map[string]bool
}

// View returns the swarm as a deployer sees it: the objects of its stacks, what their services use or may use, and the
// nodes without the data of others. The swarm's own object has only what specs are checked against.
func View(v state.View, scope *state.Scope) state.View {
	if v.Cluster() == nil {
		return v.With(nil)
	}
	s := selectStacks(v, scope)
	for _, n := range v.Networks() {
		s.keep(n, n.Spec.Ingress || s.used[n.ID] || s.mayUse(n.Spec.Labels))
	}
	for _, o := range slices.Concat(v.Contents(state.KindSecret), v.Contents(state.KindConfig)) {
		s.keep(o, s.used[o.Key()] || s.mayUse(o.Annotations().Labels))
	}
	for _, volume := range v.ClusterVolumes() {
		s.keep(volume, s.used[volume.ID])
	}
	for _, d := range v.Deploys("") {
		s.keep(d, scope.HasStack(d.Stack))
	}
	for _, set := range v.VolumeSets() {
		s.keep(set, s.ownsSet(set))
	}
	for _, n := range v.Nodes() {
		s.objects = append(s.objects, s.node(n))
	}
	return v.With(append(s.objects, s.cluster()))
}

// selectStacks selects the services of a scope with their tasks, and notes what they use.
func selectStacks(v state.View, scope *state.Scope) *selection {
	s := &selection{v: v, scope: scope, services: map[string]bool{}, volumes: map[string]bool{},
		used: map[string]bool{}, hosts: map[string]bool{}, paths: map[string]bool{}, images: map[string]bool{}}
	for _, o := range pointer.Value(v.Cluster()).Owners {
		if o.Kind == state.KindVolume && scope.HasStack(o.Stack) {
			s.volumes[o.Name] = true
		}
	}
	for _, service := range v.Services() {
		if !s.owns(service.Spec.Labels) {
			continue
		}
		s.objects = append(s.objects, service)
		for _, r := range v.Revisions(service.ID) {
			s.objects = append(s.objects, r)
		}
		for _, t := range v.TasksByService(service.ID) {
			s.objects = append(s.objects, t)
			for _, a := range t.Networks {
				s.used[a.NetworkID] = true
			}
		}
		if !service.PendingDelete {
			s.noteUses(&service.Spec)
		}
	}
	return s
}

func (s *selection) noteUses(spec *swarm.ServiceSpec) {
	s.services[spec.Name] = true
	s.images[pointer.Value(spec.TaskTemplate.ContainerSpec).Image] = true
	for _, a := range spec.TaskTemplate.Networks {
		s.used[a.Target] = true
	}
	refs := append(contentsOf(s.v, spec), findContent(s.v, state.KindSecret, "", spec.Labels[state.LabelVolumeOffSite]))
	for _, site := range state.SitesOf(spec.Labels) {
		s.hosts[site.Host] = true
		for _, name := range site.Secrets() {
			refs = append(refs, findContent(s.v, state.KindSecret, "", name))
		}
	}
	for _, ref := range refs {
		if ref.object != nil {
			s.used[ref.object.Key()] = true
		}
	}
	for _, d := range slices.Concat(devices.In(spec.Labels), devices.Of(&spec.TaskTemplate)) {
		s.paths[d.Question()] = true
	}
	for _, m := range pointer.Value(spec.TaskTemplate.ContainerSpec).Mounts {
		switch m.Type {
		case mount.TypeVolume:
			s.volumes[m.Source] = true
		case mount.TypeBind:
			s.paths[m.Source] = true
		case mount.TypeCluster:
			group, isGroup := strings.CutPrefix(m.Source, state.GroupPrefix)
			for _, volume := range s.v.ClusterVolumes() {
				if volume.Spec.Name == m.Source || (isGroup && volume.Spec.Group == group) {
					s.used[volume.ID] = true
				}
			}
		}
	}
	for _, name := range unnamedVolumes(s.v, spec.Name) {
		s.volumes[name] = true
	}
}

func (s *selection) owns(labels map[string]string) bool {
	return s.scope.HasStack(labels[state.LabelStack])
}

// mayUse reports whether a network, secret or config is the scope's own, or is shared with a stack that it covers.
func (s *selection) mayUse(labels map[string]string) bool {
	shared := api.SharedWith(labels)
	// Two patterns have a name in common if one covers the other, which HasStack can take for a name.
	overlaps := slices.ContainsFunc(shared.Stacks, s.scope.HasStack) ||
		slices.ContainsFunc(s.scope.Stacks, shared.HasStack)
	return s.owns(labels) || overlaps
}

func (s *selection) keep(o state.Object, visible bool) {
	if visible {
		s.objects = append(s.objects, o)
	}
}

// ownsSet reports whether a set names only volumes and services of the scope.
func (s *selection) ownsSet(set *state.VolumeSet) bool {
	otherVolume := func(name string) bool { return !s.volumes[name] }
	otherUser := func(u state.VolumeUser) bool { return !s.services[u.Service] }
	if len(set.Paths) > 0 {
		return len(set.Users) > 0 && !slices.ContainsFunc(set.Users, otherUser)
	}
	return len(set.Volumes) > 0 && !slices.ContainsFunc(set.Volumes, otherVolume) &&
		!slices.ContainsFunc(set.Users, otherUser)
}

// node returns a node as the deployer sees it. It copies fields one by one, so that a new field stays hidden.
func (s *selection) node(n *state.Node) *state.Node {
	out := &state.Node{
		ID: n.ID, Meta: n.Meta, Spec: n.Spec, Role: n.Role, Description: n.Description,
		Status: n.Status, Down: n.Down, Downs: n.Downs, Leaving: n.Leaving, ControlAddr: n.ControlAddr,
		Mesh: state.MeshIdentity{Endpoint: n.Mesh.Endpoint}, MinPort: n.MinPort, Unreached: n.Unreached, Disk: n.Disk,

		Volumes:      only(n.Volumes, func(v state.Volume) bool { return s.volumes[v.Name] }),
		Claims:       only(n.Claims, func(r state.Claim) bool { return s.services[r.Service] }),
		Paths:        only(n.Paths, func(p state.DataPath) bool { return s.services[p.Service] }),
		MachinePaths: only(n.MachinePaths, func(p state.MachinePath) bool { return s.paths[p.Path] }),
		Discards:     s.ownDiscards(n),
		BindSources:  onlyKeys(n.BindSources, s.paths),
	}
	if len(n.PortErrors)+len(n.PortsElsewhere) == 0 {
		return out
	}
	ports := map[string]bool{}
	var all swarm.EndpointSpec
	for _, o := range s.objects {
		if service, ok := o.(*state.Service); ok {
			all.Ports = append(all.Ports, service.Endpoint.Ports...)
			for _, p := range service.Endpoint.Ports {
				ports[state.PortName(p)] = true
			}
		}
	}
	out.PortErrors = portrange.NewIndex(&all).Errors(n.PortErrors)
	out.PortsElsewhere = only(n.PortsElsewhere, func(port string) bool { return ports[port] })
	return out
}

// cluster returns the swarm's own object as the deployer sees it. It copies fields one by one, so that a new field
// stays hidden. Backups.Store and Owners are for checks only: no route shows them.
func (s *selection) cluster() *state.Cluster {
	c := s.v.Cluster()
	out := &state.Cluster{
		ID: c.ID, Meta: c.Meta, Level: c.Level, Records: onlyKeys(c.Records, s.hosts),
		DefaultAddrPool: c.DefaultAddrPool, SubnetSize: c.SubnetSize, MeshSubnet: c.MeshSubnet,
		LostVolumes: only(c.LostVolumes, func(l state.LostVolume) bool { return s.services[l.Service] }),
		Owners:      only(c.Owners, func(o state.Owner) bool { return s.scope.HasStack(o.Stack) }),
	}
	out.Spec.Name = c.Spec.Name
	out.Spec.Labels = shownSettings(c.Spec.Labels)
	if d := c.Spec.TaskDefaults.LogDriver; d != nil {
		out.Spec.TaskDefaults.LogDriver = &swarm.Driver{Name: d.Name}
	}
	if c.Backups != nil {
		out.Backups = &state.Backups{Store: c.Backups.Store, Volumes: c.Backups.Volumes}
		out.Backups.Upgraded = c.Backups.Upgraded
		out.Backups.Last = c.Backups.Last
	}
	if c.SiteAuthority != nil {
		out.SiteAuthority = &state.SiteAuthority{Cert: c.SiteAuthority.Cert}
	}
	return out
}

// Data names the places on nodes that a deployer may ask about.
type Data struct {
	// Paths are the sources of bind mounts.
	Services, Volumes, Paths, Images map[string]bool
}

// DataOf returns the data of a scope.
func DataOf(v state.View, scope *state.Scope) Data {
	s := selectStacks(v, scope)
	for _, path := range api.TimeZoneFiles {
		s.paths[path] = true
	}
	return Data{Services: s.services, Volumes: s.volumes, Paths: s.paths, Images: s.images}
}

func only[T any](all []T, keep func(T) bool) (kept []T) {
	for _, one := range all {
		if keep(one) {
			kept = append(kept, one)
		}
	}
	return kept
}

func onlyKeys[V any](all map[string]V, keys map[string]bool) map[string]V {
	kept := maps.Clone(all)
	maps.DeleteFunc(kept, func(key string, _ V) bool { return !keys[key] })
	return kept
}
