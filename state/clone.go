package state

import (
	"maps"
	"reflect"
	"slices"

	"github.com/docker/docker/api/types/swarm"
)

// Kind implements Object.
func (c *Cluster) Kind() Kind       { return KindCluster }
func (n *Node) Kind() Kind          { return KindNode }
func (s *Service) Kind() Kind       { return KindService }
func (r *Revision) Kind() Kind      { return KindRevision }
func (t *Task) Kind() Kind          { return KindTask }
func (n *Network) Kind() Kind       { return KindNetwork }
func (s *Secret) Kind() Kind        { return KindSecret }
func (c *Config) Kind() Kind        { return KindConfig }
func (c *ClusterVolume) Kind() Kind { return KindVolume }

// Key implements Object.
func (c *Cluster) Key() string       { return ClusterKey }
func (n *Node) Key() string          { return n.ID }
func (s *Service) Key() string       { return s.ID }
func (r *Revision) Key() string      { return RevisionKey(r.ServiceID, r.SpecVersion) }
func (t *Task) Key() string          { return t.ID }
func (n *Network) Key() string       { return n.ID }
func (s *Secret) Key() string        { return s.ID }
func (c *Config) Key() string        { return c.ID }
func (c *ClusterVolume) Key() string { return c.ID }

// CloneObject implements Object.
func (c *Cluster) CloneObject() Object       { return c.Clone() }
func (n *Node) CloneObject() Object          { return n.Clone() }
func (s *Service) CloneObject() Object       { return s.Clone() }
func (r *Revision) CloneObject() Object      { return r.Clone() }
func (t *Task) CloneObject() Object          { return t.Clone() }
func (n *Network) CloneObject() Object       { return n.Clone() }
func (s *Secret) CloneObject() Object        { return s.Clone() }
func (c *Config) CloneObject() Object        { return c.Clone() }
func (c *ClusterVolume) CloneObject() Object { return c.Clone() }

// Clone returns a copy that shares nothing with the object.
func (c *Cluster) Clone() *Cluster             { return deepClone(c) }
func (s *Service) Clone() *Service             { return deepClone(s) }
func (r *Revision) Clone() *Revision           { return deepClone(r) }
func (c *ClusterVolume) Clone() *ClusterVolume { return deepClone(c) }
func (n *Network) Clone() *Network             { return deepClone(n) }

// Clone returns a copy that shares nothing with s but the content, which never changes.
func (s *Secret) Clone() *Secret {
	c := *s
	c.Spec.Data = nil
	out := deepClone(&c)
	out.Spec.Data = s.Spec.Data
	return out
}

// Clone returns a copy that shares nothing with c but the content, which never changes.
func (c *Config) Clone() *Config {
	o := *c
	o.Spec.Data = nil
	out := deepClone(&o)
	out.Spec.Data = c.Spec.Data
	return out
}

// Clone returns a copy whose labels, prefixes and port errors are its own; the rest of the description, which a node
// reports as a whole, is shared. It avoids reflection, because nodes change with every heartbeat that has news.
func (n *Node) Clone() *Node {
	c := *n
	c.Spec.Labels = maps.Clone(n.Spec.Labels)
	c.Description.Resources.GenericResources = slices.Clone(n.Description.Resources.GenericResources)
	c.Description.Engine.Labels = maps.Clone(n.Description.Engine.Labels)
	c.Description.Engine.Plugins = slices.Clone(n.Description.Engine.Plugins)
	c.HostPrefixes = slices.Clone(n.HostPrefixes)
	c.Unreached = slices.Clone(n.Unreached)
	c.PortErrors = maps.Clone(n.PortErrors)
	c.PortsElsewhere = slices.Clone(n.PortsElsewhere)
	c.Downs = slices.Clone(n.Downs)
	c.Volumes = slices.Clone(n.Volumes)
	c.External = slices.Clone(n.External)
	c.Discards = slices.Clone(n.Discards)
	c.Paths = slices.Clone(n.Paths)
	c.MachinePaths = slices.Clone(n.MachinePaths)
	c.BindSources = maps.Clone(n.BindSources)
	c.Claims = slices.Clone(n.Claims)
	c.UsedDuplicates = slices.Clone(n.UsedDuplicates)
	c.Trusts = slices.Clone(n.Trusts)
	return &c
}

// Clone returns a copy that shares nothing with t. It avoids reflection, because tasks change most often.
func (t *Task) Clone() *Task {
	c := *t
	if t.Status.ContainerStatus != nil {
		c.Status.ContainerStatus = new(*t.Status.ContainerStatus)
	}
	c.Status.PortStatus.Ports = slices.Clone(t.Status.PortStatus.Ports)
	c.Networks = slices.Clone(t.Networks)
	for i := range c.Networks {
		c.Networks[i].Addresses = slices.Clone(c.Networks[i].Addresses)
		c.Networks[i].Aliases = slices.Clone(c.Networks[i].Aliases)
	}
	c.GenericResources = slices.Clone(t.GenericResources)
	c.HostPorts = slices.Clone(t.HostPorts)
	c.LogDriver, c.Readiness = deepClone(t.LogDriver), deepClone(t.Readiness)
	c.Volumes = slices.Clone(t.Volumes)
	return &c
}

// deepClone copies everything that p points to, however Docker's spec types grow.
func deepClone[T any](p *T) *T {
	if p == nil {
		return nil
	}
	c := new(T)
	*c = *p
	deepen(reflect.ValueOf(c).Elem())
	return c
}

// deepen replaces, in place, every pointer, slice and map below v by a copy. Structs with unexported fields (time.Time,
// netip.Addr) are plain values and stay.
func deepen(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && v.CanSet() {
			c := reflect.New(v.Type().Elem())
			c.Elem().Set(v.Elem())
			deepen(c.Elem())
			v.Set(c)
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				deepen(field)
			}
		}
	case reflect.Slice:
		if v.IsNil() {
			return
		}
		c := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(c, v)
		if !plain(v.Type().Elem()) {
			for i := range c.Len() {
				deepen(c.Index(i))
			}
		}
		v.Set(c)
	case reflect.Map:
		if v.IsNil() {
			return
		}
		c := reflect.MakeMapWithSize(v.Type(), v.Len())
		for it := v.MapRange(); it.Next(); {
			e := reflect.New(v.Type().Elem()).Elem()
			e.Set(it.Value())
			deepen(e)
			c.SetMapIndex(it.Key(), e)
		}
		v.Set(c)
	}
}

// plain reports whether a type is known to have no pointers, slices or maps. A list may have thousands of ports.
func plain(t reflect.Type) bool {
	return t.Kind() <= reflect.Complex128 || t.Kind() == reflect.String || t == reflect.TypeFor[swarm.PortConfig]()
}
