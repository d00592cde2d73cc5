package verify

import (
	"context"
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// A database's files may be in several sets of its node: in one with its volumes, and in others with paths of the
// machine. All of them are restored into scratch volumes, so a trial never sees a path or a volume of production.

// maxSettings is the most bytes of a path that is restored for a database although it is not known to have its data.
const maxSettings = 256 << 20

// role says how likely a mount is to have a database's files. The likeliest is the highest.
type role int

const (
	roleSettings role = iota // it is read-only, a cache, or a path of the machine without a known database
	roleVolume
	roleUsual   // the image's server usually keeps its files there
	roleDataDir // only a database keeps its files there
)

// restored is a mount with files from the newest snapshot of a set.
type restored struct {
	mount.Mount
	set  *state.VolumeSet
	role role
	// isPath is set if the service mounts a path of the machine there.
	isPath bool
	// in has the snapshot, and size is the bytes of the mount's volume in it. findData sets size.
	in   *snapshot.Inspection
	size int64
}

// unneeded matches the targets of mounts without which a database that has its data starts all the same.
var unneeded = lazyregexp.New(`^/(etc/(localtime|timezone)|docker-entrypoint-initdb\.d(/.*)?|dev/shm)$`)

// locate returns the mounts for those of a slot's data that go to an off-site store from the holder of a set.
func (r *run) locate(
	s *state.VolumeSet, service *state.Service, slot int, placeholders state.Placeholders,
) (found []restored) {
	var paths []state.DataPath
	if holder := r.saved.Node(s.Holder); holder != nil {
		paths = slices.DeleteFunc(slices.Clone(holder.Paths),
			func(p state.DataPath) bool { return p.Kind == state.PathKept && p.Slot != slot })
	}

	isElsewhere := func(other *state.VolumeSet) bool { return other.Holder != s.Holder }
	sets := slices.DeleteFunc(offSiteSets(r.saved), isElsewhere)
	c := service.Spec.TaskTemplate.ContainerSpec

	for _, d := range state.DataOf(&service.Spec, paths) {
		if d.Kind == state.DataShared || (d.Path != "" && unneeded.MatchString(d.Target)) {
			continue
		}

		d.Volume, _ = placeholders.Expand(d.Volume) // no set has a volume with a malformed name
		d.Path, _ = placeholders.Expand(d.Path)
		m, ok := mountIn(sets, d)
		if !ok {
			continue
		}

		m.role = roleOf(c.Image, d)
		for _, own := range c.Mounts {
			if path.Clean(own.Target) == d.Target && own.VolumeOptions != nil {
				m.setSubpath(path.Join(m.subpath(), own.VolumeOptions.Subpath))
			}
		}
		found = append(found, m)
	}

	return found
}

// mountIn returns the mount for data, if one of the sets has it.
func mountIn(sets []*state.VolumeSet, d state.Data) (_ restored, ok bool) {
	for _, s := range sets {
		volume, rest := d.Volume, "."
		if d.Path != "" {
			volume, rest = s.MemberAt(d.Path)
		}
		if !slices.Contains(s.Volumes, volume) {
			continue
		}

		m := restored{set: s, isPath: d.Path != "",
			Mount: mount.Mount{Type: mount.TypeVolume, Source: volume, Target: d.Target, ReadOnly: d.ReadOnly}}
		m.setSubpath(rest)
		return m, true
	}

	return restored{}, false
}

func (m *restored) setSubpath(subpath string) {
	if path.Clean(subpath) != "." {
		m.VolumeOptions = &mount.VolumeOptions{Subpath: subpath}
	}
}

func roleOf(image string, d state.Data) role {
	switch {
	case d.ReadOnly || d.Kind == state.DataCache:
		return roleSettings
	case dbimage.IsDataDir(d.Target):
		return roleDataDir
	case dbimage.KeepsFilesAt(image, d.Target):
		return roleUsual
	case d.Path != "":
		return roleSettings
	}
	return roleVolume
}

// openMounts finds the snapshots of a database's mounts, and drops the mounts that none has. What is wrong with a set
// is left to its own check.
func (r *run) openMounts(ctx context.Context, d *Database) {
	var opened []restored
	for _, m := range d.restored {
		in, err := r.inspect(ctx, m.set)
		r.stopIfBusy(err)
		if err != nil {
			continue
		}
		r.inspected[m.set.ID] = in

		if len(in.Headers) == 0 || !in.Headers[0].Has(m.Source) {
			continue
		}
		isFile := func(v snapshot.Volume) bool { return v.Name == m.Source && v.Labels[snapshot.LabelFile] == "true" }
		if slices.ContainsFunc(in.Headers[0].Volumes, isFile) {
			m.setSubpath(path.Base(m.set.Paths[m.Source]))
		}

		m.in = in
		opened = append(opened, m)
	}

	d.restored = opened
}

// snapshots returns the snapshots that the database's mounts come from, each once.
func (d *Database) snapshots() (all []*snapshot.Inspection) {
	for _, m := range d.restored {
		if !slices.Contains(all, m.in) {
			all = append(all, m.in)
		}
	}
	return all
}

// volumesIn returns the database's volumes in one of its snapshots, as snapshot.Restore takes them.
func (d *Database) volumesIn(in *snapshot.Inspection) map[string]string {
	names := map[string]string{}
	for _, m := range d.restored {
		if m.in == in {
			names[m.Source] = m.Source
		}
	}
	return names
}

// setMounts fills in Mounts and Size, and takes every mount that could reach the node or a volume of production out of
// the spec. It is valid after findData.
func (d *Database) setMounts() {
	c := d.spec()

	// A directory of dumps or media could keep the database from fitting on the node.
	d.restored = slices.DeleteFunc(d.restored, func(m restored) bool {
		hasData := m.role > roleSettings || m.Target == d.home.Target
		return m.isPath && !hasData && m.size > maxSettings
	})

	var inMemory []mount.Mount
	for _, m := range c.Mounts {
		target := path.Clean(m.Target)
		at := slices.IndexFunc(d.restored, func(r restored) bool { return r.Target == target })
		seed := state.SeedOf(c, m)

		switch {
		case m.Type == mount.TypeTmpfs:
			inMemory = append(inMemory, m)
		case m.Type == mount.TypeVolume && m.Source == "": // a kept volume, or one that starts empty
		case seed != nil && (at < 0 || state.IsSeededFile(m)):
			d.mountSeed(seed, m)
			d.restored = slices.DeleteFunc(d.restored, func(r restored) bool { return r.Target == target })
		case at < 0 && !unneeded.MatchString(target):
			d.Omitted = append(d.Omitted, target)
		}
	}
	c.Mounts = inMemory
	c.Secrets = slices.DeleteFunc(c.Secrets, func(r *swarm.SecretReference) bool {
		return state.IsSeed(r) || (state.IsArchive(r) && unneeded.MatchString(r.File.Name))
	})

	counted := map[string]bool{}
	for _, m := range d.restored {
		d.Mounts = append(d.Mounts, m.Mount)
		if !counted[m.Source] {
			d.Size += m.size
		}
		counted[m.Source] = true
	}
	for _, in := range d.snapshots() {
		d.Size += in.WALSize
	}
}

// root returns the path of the mount's files in their snapshot.
func (m restored) root() string { return path.Join(m.Source, m.subpath()) }

func (m restored) subpath() string { return pointer.Value(m.VolumeOptions).Subpath }

// pathOf returns where the container sees a path of the mount's snapshot, or "".
func (m restored) pathOf(entry string) string {
	root := m.root()
	if !snapshot.Within(entry, root) {
		return ""
	}
	return path.Join(m.Target, entry[len(root):])
}
