package seed

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
)

// Version is one of the engine volumes that a seeded volume consists of.
type Version struct {
	// Volume is its name in the engine. Labels are its labels there, which distinguish it from a later volume of that
	// name.
	Volume string            `json:"volume"`
	Labels map[string]string `json:"labels,omitempty"`
	// Of identifies the volume that it is a version of.
	Of Key `json:"of"`
	// SeedID identifies its seed. It is empty while an update is under way, and for a Foreign version.
	SeedID string `json:"version,omitempty"`
	// Foreign is set while the node has no record of its seed, as after a move or an import. All its entries then
	// count as changes, until an update has found their stamps.
	Foreign bool `json:"foreign,omitempty"`
	// Adopted is set for an engine's own unnamed volume, which ends with its container unless its files are saved.
	// Stack goes into the labels of the volume to which they are saved.
	Adopted bool   `json:"adopted,omitempty"`
	Stack   string `json:"stack,omitempty"`

	// Used is set once a task may have written to it. Started orders the versions by the last start of a task.
	Used    bool  `json:"used,omitempty"`
	Started int64 `json:"started,omitempty"`
	// Service and Slot are those of the task that has filled it, which has mounted Subpath, or all of it, at Target.
	Service string `json:"service,omitempty"`
	Slot    int    `json:"slot,omitempty"`
	Target  string `json:"target,omitempty"`
	Subpath string `json:"subpath,omitempty"`
	// Releases holds, by service, the Release with which that service last started a task on the version.
	Releases map[string]Release `json:"releases,omitempty"`
	// MountPoints are the paths that an engine may have created in it. A Comparison does not count them as changes.
	MountPoints []string `json:"mount_points,omitempty"`
	// Claim says which user owns the seed's files.
	Claim Claim `json:"claim,omitzero"`

	// Changed is set once a task has changed it. Examined is set if it was found unchanged after its last task ended.
	Changed  bool `json:"changed,omitempty"`
	Examined bool `json:"examined,omitempty"`
	// ForData is set if its path is meant for data, which a task may write only when it stops. Quiet is set once a
	// task has stopped without doing that.
	ForData bool `json:"for_data,omitempty"`
	Quiet   bool `json:"stops_quietly,omitempty"`
	// AssumedQuiet occurs only in stored records. It is ignored, because 0.5 set it for every service with a site.
	AssumedQuiet bool `json:"quiet,omitempty"`
	// Named is set for an unnamed volume that a task has mounted by its name.
	Named bool `json:"named,omitempty"`
	// Conflicts are the paths that the last update has left alone, because a task had changed them.
	Conflicts []string `json:"conflicts,omitempty"`
	// Fork is the name by which users know it, once it has become a fork.
	Fork string `json:"fork,omitempty"`

	// Running is set while a container runs with it.
	Running bool `json:"-"`
	// Unknown is set until a Foreign version has been compared for the first time.
	Unknown bool `json:"-"`
}

// Key identifies a volume across its versions: by its Name, or else as the unnamed volume of a slot.
type Key struct {
	Name    string `json:"name,omitempty"`
	Service string `json:"service,omitempty"`
	Slot    int    `json:"slot,omitempty"`
	Path    string `json:"path,omitempty"`
	Renewal string `json:"renewal,omitempty"`
}

// Release is the ID of a service's seed, and how often the service has been restarted by an update.
type Release struct {
	SeedID   string `json:"version"`
	Restarts uint64 `json:"restarts,omitempty"`
}

// Claim is a service's wish to own a seed's files.
type Claim struct {
	Owner   Owner  `json:"owner"`
	Service string `json:"service"`
	Writes  bool   `json:"writes,omitempty"`
}

// Overrides reports whether the files go to the owner of c. Root can use the files of any user, and a service that
// writes needs them more than one that reads.
func (c Claim) Overrides(earlier Claim) bool {
	need := func(c Claim) int {
		switch {
		case c.Owner.UID == 0:
			return 0
		case c.Writes:
			return 2
		}
		return 1
	}
	if c.Owner == earlier.Owner || need(c) == 0 {
		return false
	}
	return c.Service == earlier.Service || need(c) > need(earlier)
}

// HoldsNoData reports whether the version is known to have only its seed.
func (c *Version) HoldsNoData() bool { return !c.Changed && !c.Unknown }

// AllowsStartFirst reports whether a task with the version may run beside one with another version.
func (c *Version) AllowsStartFirst() bool {
	mayWriteAtStop := c.ForData && !c.Quiet
	return c.HoldsNoData() && !c.Foreign && !mayWriteAtStop
}

// NeedsLook reports whether a task may have changed the version since it was last compared.
func (c *Version) NeedsLook() bool {
	isExaminedAtRest := c.Examined && !c.Running
	return c.Used && !c.Changed && !isExaminedAtRest
}

// NeedsUpdate reports whether a service's task must merge its seed into the version. A task that only
// replaces a crashed one does not, so that it never undoes the update of another service.
func (c *Version) NeedsUpdate(service string, r Release) bool {
	if c.SeedID == "" {
		return true
	}
	return c.SeedID != r.SeedID && c.Releases[service] != r
}

// PathOf returns the path in the container of one of the version's files, or its name if it is outside the mount.
func (c *Version) PathOf(name string) string {
	below, err := filepath.Rel(path.Clean(c.Subpath), name)
	if err != nil || !filepath.IsLocal(below) {
		return name
	}
	return path.Join(c.Target, below)
}

// AddMountPoints adds to MountPoints.
func (c *Version) AddMountPoints(points []string) {
	c.MountPoints = append(c.MountPoints, points...)
	slices.Sort(c.MountPoints)
	c.MountPoints = slices.Compact(c.MountPoints)
}

// Versions are the versions of one volume on a node, without its forks.
type Versions []*Version

// newest returns the matching version with which a task has started last, or nil.
func (all Versions) newest(matches func(*Version) bool) *Version {
	matching := slices.DeleteFunc(slices.Clone(all), func(c *Version) bool { return !matches(c) })
	if len(matching) == 0 {
		return nil
	}
	return slices.MaxFunc(matching, func(a, b *Version) int { return cmp.Compare(a.Started, b.Started) })
}

// Current returns the version that stands for the volume outside the node, or nil if there is none.
func (all Versions) Current() *Version {
	return cmp.Or(
		all.newest(func(c *Version) bool { return c.Changed && c.Running }),
		all.newest(func(c *Version) bool { return c.Changed }),
		all.newest(func(c *Version) bool { return c.Running }),
		all.newest(func(*Version) bool { return true }),
	)
}

// Shared returns the version for a task that shares the volume with others, or nil if it needs a new one. mounted names
// the version that its container already has, if any.
func (all Versions) Shared(seedID, mounted string) *Version {
	return cmp.Or(
		all.newest(func(c *Version) bool { return c.Changed && c.Running }),
		all.newest(func(c *Version) bool { return c.Running && c.SeedID == seedID }),
		all.newest(func(c *Version) bool { return c.Changed }),
		all.newest(func(c *Version) bool { return c.SeedID == seedID && c.Volume == mounted }),
		all.newest(func(c *Version) bool { return c.SeedID == seedID }),
		all.newest(func(c *Version) bool { return c.SeedID == "" }), // it is empty, or was not filled completely
	)
}

// Exclusive is Shared for a task that has to be the only one with its version. It returns a changed version even if
// another task is using it; the new task then has to wait.
func (all Versions) Exclusive(seedID, mounted string) *Version {
	if current := all.Current(); current != nil && current.Changed {
		return current
	}
	return cmp.Or(
		all.newest(func(c *Version) bool { return c.SeedID == seedID && c.Volume == mounted }),
		all.newest(func(c *Version) bool { return c.SeedID == seedID && !c.Running && !c.Adopted }),
	)
}

// Only is Exclusive for a service that has one version for all its seeds.
func (all Versions) Only() *Version {
	usable := func(c *Version) bool {
		isFilled := c.Used || c.SeedID != ""
		return c.Changed || (isFilled && !c.Adopted)
	}
	return Versions(slices.DeleteFunc(slices.Clone(all), func(c *Version) bool { return !usable(c) })).Current()
}

// Forks returns the changed versions that no task may get again, because the service has gone on with another one.
func (all Versions) Forks() (forks Versions) {
	for _, c := range all {
		replaces := func(other *Version) bool {
			isLater := other.Started > c.Started
			if other.Running {
				return isLater || other.Changed
			}
			return isLater && other.Changed
		}
		hasIdleData := c.Changed && !c.Running
		if hasIdleData && !c.Adopted && slices.ContainsFunc(all, replaces) {
			forks = append(forks, c)
		}
	}
	return forks
}

// Obsolete returns the versions that hold no data, and do not stand for the volume.
func (all Versions) Obsolete() (obsolete Versions) {
	current := all.Current()
	for _, c := range all {
		if c != current && c.IsDisposable() {
			obsolete = append(obsolete, c)
		}
	}
	return obsolete
}

// IsDisposable reports whether the version was never used, or was found unchanged with its tasks stopped.
func (c *Version) IsDisposable() bool {
	if c.Changed || c.Running {
		return false
	}
	return c.Examined || !c.Used
}

// NextStart returns the Started of a version with which a task starts at a time, even if the clock has gone back.
func (all Versions) NextStart(now int64) int64 {
	for _, c := range all {
		now = max(now, c.Started+1)
	}
	return now
}
