package state

import (
	"encoding/json"
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// LabelProjectBinds is a JSON list of the sources of a service's bind mounts that are paths of its Compose project,
// such as ./data in a project that is deployed on a node.
const LabelProjectBinds = "meshswarm-stack.project-binds"

// DataKind says what the files at one of a service's mounts are, and so what the swarm does for them.
type DataKind string

// The kinds of Data. The first four are the service's own data: its tasks never start without it, and the swarm's
// backup includes it.
const (
	DataNamed   DataKind = "named"   // a named volume on the node's own disk
	DataProject DataKind = "project" // a path of the project, in a volume or on the machine
	DataBind    DataKind = "bind"    // another path of the machine
	DataUnnamed DataKind = "unnamed" // an unnamed volume that a slot keeps, and that a task has changed

	DataCache   DataKind = "cache"   // like DataUnnamed, but at a path for temporary files or logs
	DataShared  DataKind = "shared"  // storage that is not on the node's own disk, and that tasks can write to
	DataDropped DataKind = "dropped" // an unnamed volume that ends with its task
)

// Data is a place with files that tasks of a service use, outside their containers.
type Data struct {
	Kind DataKind
	// Target is the clean path in the container.
	Target string
	// Volume is the name of a volume, and Path is a path of the machine. At most one is set, and it has the spec's
	// templates. The swarm only ever reads a Path: it never moves, prunes or overwrites it.
	Volume, Path string
	ReadOnly     bool
	// Slot is that of the replica which keeps an unnamed volume.
	Slot int
}

// IsOwn reports whether the data is the service's own, which nothing may leave out unless the user says so.
func (d Data) IsOwn() bool {
	return d.Kind == DataNamed || d.Kind == DataProject || d.Kind == DataBind || d.Kind == DataUnnamed
}

// DataOf returns the data of a service. It is the only place that decides what that is: placement, moves, replication,
// backups, pruning and `status` all ask it.
//
// paths are the Node.Paths of one node. With nil, the result has only what the spec shows, and so no unnamed volumes.
func DataOf(spec *swarm.ServiceSpec, paths []DataPath) (all []Data) {
	c := spec.TaskTemplate.ContainerSpec
	if c == nil {
		return nil
	}

	for _, m := range c.Mounts {
		if d := mountedData(spec, m, paths); d.Kind != "" {
			all = append(all, d)
		}
	}

	for _, p := range paths {
		if kind := unnamedKind(spec, p); kind != "" {
			all = append(all, Data{Kind: kind, Target: p.Path, Volume: p.Volume, Slot: p.Slot})
		}
	}

	return all
}

// mountedData returns the data at a mount of the spec. It has no Kind if there is none.
func mountedData(spec *swarm.ServiceSpec, m mount.Mount, paths []DataPath) Data {
	d := Data{Target: path.Clean(m.Target), ReadOnly: m.ReadOnly}

	switch {
	case BoundPath(m) != "":
		d.Path = path.Clean(BoundPath(m))
		d.Kind = bindKind(spec, d, paths)
	case m.Source == "":
	case m.Type == mount.TypeVolume || m.Type == mount.TypeCluster:
		d.Volume = m.Source
		d.Kind = volumeKind(m)
	}

	return d
}

func volumeKind(m mount.Mount) DataKind {
	switch {
	case ProjectPath(m) != "":
		return DataProject
	case isLocalVolume(m):
		return DataNamed
	case m.ReadOnly:
		return ""
	}
	return DataShared
}

var (
	// kernelPath matches the root, and the paths of devices, processes and the time zone. They are never data.
	kernelPath = lazyregexp.New(`^/((dev|proc|sys|run|var/run|tmp/\.X11-unix)(/.*)?|etc/(localtime|timezone))?$`)
	// systemPath matches the directories that belong to the machine, its engine or a user, and not to a service.
	systemPath = lazyregexp.New(
		`^/(etc|home(/[^/]+)?|root|var/lib(/docker(/containers|/volumes)?)?|(tmp|var/log)(/.*)?)$`)
)

// bindKind returns the kind of a bind mount's data. A path that tasks can write to is data, unless it is the system's.
// Any path is data if it is the project's, if its node has recorded it, or if the user asks for its backup.
func bindKind(spec *swarm.ServiceSpec, d Data, paths []DataPath) DataKind {
	if kernelPath.MatchString(d.Path) || socketPath.MatchString(d.Path) {
		return ""
	}

	isShared := spec.Labels[LabelSharedBinds] == "true"
	isRecorded := slices.ContainsFunc(paths,
		func(p DataPath) bool { return p.Kind == PathDirectory && p.Path == d.Path })

	switch {
	case isShared && d.ReadOnly:
		return ""
	case isShared:
		return DataShared
	case slices.Contains(ProjectBinds(spec.Labels), d.Path):
		return DataProject
	case isRecorded, spec.Labels[LabelMountBackup+d.Target] == "true":
		return DataBind
	case d.ReadOnly:
		return ""
	case systemPath.MatchString(d.Path) && d.Backup(spec.Labels) != BackupAlways:
		return ""
	}
	return DataBind
}

// ProjectBinds returns the paths in a service's LabelProjectBinds. It ignores a label that is no such list.
func ProjectBinds(labels map[string]string) (paths []string) {
	if json.Unmarshal([]byte(labels[LabelProjectBinds]), &paths) != nil {
		return nil
	}
	return paths
}
