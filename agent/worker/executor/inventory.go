package executor

import (
	"cmp"
	"maps"
	"slices"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/state"
)

// inventory is the engine's volumes at one moment, under the engine's names. A volume that starts with files may
// consist of several of them, its versions (package seed).
type inventory struct {
	volumes []*volume.Volume
	users   map[string][]volumeUser
	// versions has the volumes that started with files, including forks.
	versions map[string]*seed.Version
}

func (inv *inventory) add(c *seed.Version) {
	c.Running = slices.ContainsFunc(inv.users[c.Volume], func(u volumeUser) bool { return u.works })
	inv.versions[c.Volume] = c
}

// volume returns the engine's volume with a name, or nil.
func (inv *inventory) volume(name string) *volume.Volume {
	if i := slices.IndexFunc(inv.volumes, func(v *volume.Volume) bool { return v.Name == name }); i >= 0 {
		return inv.volumes[i]
	}
	return nil
}

// sorted returns all versions by their names.
func (inv *inventory) sorted() seed.Versions {
	return slices.SortedFunc(maps.Values(inv.versions), func(a, b *seed.Version) int {
		return cmp.Compare(a.Volume, b.Volume)
	})
}

// of returns the versions of a volume, without its forks.
func (inv *inventory) of(key seed.Key) seed.Versions {
	return slices.DeleteFunc(inv.sorted(), func(c *seed.Version) bool { return c.Of != key || c.Fork != "" })
}

// publicName returns the name by which the swarm knows a version, or "" if another version currently represents its
// volume.
func (inv *inventory) publicName(c *seed.Version) string {
	switch {
	case c.Fork != "":
		return c.Fork
	case c != inv.of(c.Of).Current():
		return ""
	}
	return cmp.Or(c.Of.Name, c.Volume)
}

// named returns the version that the swarm knows by a name, or nil.
func (inv *inventory) named(name string) *seed.Version {
	for _, c := range inv.sorted() {
		mayHaveName := name == c.Volume || name == c.Of.Name || name == c.Fork
		if mayHaveName && inv.publicName(c) == name {
			return c
		}
	}
	return nil
}

// public returns the volumes by the names that the swarm knows, and their users. The users of all versions of a volume
// count as its own.
func (inv *inventory) public() ([]*volume.Volume, map[string][]volumeUser) {
	var volumes []*volume.Volume
	users := map[string][]volumeUser{}
	for _, v := range inv.volumes {
		c := inv.versions[v.Name]
		if c == nil || c.Adopted {
			volumes = append(volumes, v)
			users[v.Name] = inv.users[v.Name]
			continue
		}
		renamed := *v
		renamed.Name = inv.publicName(c)
		if renamed.Name == "" {
			continue
		}
		if c.Fork != "" {
			renamed.Labels = map[string]string{LabelForkOf: cmp.Or(c.Of.Name, c.Volume)}
			maps.Copy(renamed.Labels, v.Labels)
			delete(renamed.Labels, state.LabelProjectPath)
		}
		volumes = append(volumes, &renamed)
		for _, part := range inv.parts(c) {
			users[renamed.Name] = append(users[renamed.Name], inv.users[part.Volume]...)
		}
	}
	slices.SortFunc(volumes, func(a, b *volume.Volume) int { return cmp.Compare(a.Name, b.Name) })
	return volumes, users
}

// parts returns all versions of the volume that c represents. A fork or an adopted volume has only itself.
func (inv *inventory) parts(c *seed.Version) seed.Versions {
	if c.Fork != "" || c.Adopted {
		return seed.Versions{c}
	}
	return slices.DeleteFunc(inv.of(c.Of), func(part *seed.Version) bool { return part.Adopted })
}

func (inv *inventory) remove(c *seed.Version) {
	delete(inv.versions, c.Volume)
	inv.volumes = slices.DeleteFunc(inv.volumes, func(v *volume.Volume) bool { return v.Name == c.Volume })
}

// paths returns the kept volumes, the forks and the conflicts. The newest come first.
func (inv *inventory) paths() (paths []state.DataPath) {
	for _, c := range inv.sorted() {
		name, v := inv.publicName(c), inv.volume(c.Volume)
		if name == "" || v == nil {
			continue
		}
		p := state.DataPath{Path: c.Target, Volume: name, Service: c.Service, Slot: c.Slot}
		if created := createdAt(v); !created.IsZero() {
			p.Created = created.Unix()
		}
		switch {
		case c.Fork != "":
			p.Kind = state.PathFork
			paths = append(paths, p)
		case c.Of.Name == "":
			p.Kind, p.Renewal, p.Unused = state.PathKept, c.Of.Renewal, c.HoldsNoData()
			p.Provisional = p.Unused && c.NeedsLook()
			paths = append(paths, p)
		default:
			for _, file := range c.Conflicts {
				p.Kind, p.Path = state.PathConflict, c.PathOf(file)
				paths = append(paths, p)
			}
		}
	}
	slices.SortStableFunc(paths, func(a, b state.DataPath) int { return cmp.Compare(b.Created, a.Created) })
	return paths
}

// mountedBy returns a container's versions.
func (inv *inventory) mountedBy(found *container.InspectResponse) seed.Versions {
	return slices.DeleteFunc(inv.sorted(), func(c *seed.Version) bool {
		return !slices.ContainsFunc(found.Mounts, func(m container.MountPoint) bool { return m.Name == c.Volume })
	})
}
