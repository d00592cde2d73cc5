package state

import (
	"encoding/json"
	"path"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// LabelProjectBinds is a JSON list of the sources of a service's bind mounts that are paths of its Compose project,
// such as ./data in a project that is deployed on a node.
const LabelProjectBinds = "meshswarm-stack.project-binds"

// DataKind says what the files at one of a service's mounts are, and so what the swarm does for them.
type DataKind string

// The kinds of Data. The first four are the service's own data: its tasks never start without it, and the swarm's
// backup includes it.
const (
	DataNamed    DataKind = "named"    // a named volume on the node's own disk
	DataProject  DataKind = "project"  // a path of the project, in a volume or on the machine
	DataUnnamed  DataKind = "unnamed"  // an unnamed volume that a slot keeps, and that a task has changed
	DataDatabase DataKind = "database" // a path of the machine in which a database server keeps its files

	DataCache   DataKind = "cache"   // like DataUnnamed, but at a path for temporary files or logs
	DataMachine DataKind = "machine" // any other path of the machine that tasks can write to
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
	return d.Kind == DataNamed || d.Kind == DataProject || d.Kind == DataUnnamed || d.Kind == DataDatabase
}

// DataOf returns the data of a service. It is the only place that decides what that is: placement, moves, replication,
// backups, pruning and `status` all ask it.
//
// paths are the Node.Paths of one node. With nil, the result has only what the spec shows, and so no unnamed volumes.
// Sockets, the machine's own files, and what tasks only read outside the project, are no data, unless
// LabelMountBackup includes the latter.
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
	case m.Source == "":
	case m.Type == mount.TypeBind:
		d.Path = path.Clean(m.Source)
		d.Kind = bindKind(spec, d, paths)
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

// systemPath matches the sources of bind mounts that belong to the machine, and hold no data of a service.
var systemPath = lazyregexp.New(`^/((dev|proc|sys|run|var/run|tmp/\.X11-unix)(/.*)?|etc/(localtime|timezone))?$`)

func bindKind(spec *swarm.ServiceSpec, d Data, paths []DataPath) DataKind {
	if systemPath.MatchString(d.Path) || socketPath.MatchString(d.Path) {
		return ""
	}

	isShared := spec.Labels[LabelSharedBinds] == "true"
	isCreated := slices.ContainsFunc(paths,
		func(p DataPath) bool { return p.Kind == PathDirectory && p.Path == d.Path })

	switch {
	case isShared && d.ReadOnly:
		return ""
	case isShared:
		return DataShared
	case !d.ReadOnly && dbimage.KeepsFilesAt(spec.TaskTemplate.ContainerSpec.Image, d.Target):
		return DataDatabase
	case isCreated || slices.Contains(ProjectBinds(spec.Labels), d.Path):
		return DataProject
	case d.ReadOnly && spec.Labels[LabelMountBackup+d.Target] != "true":
		return ""
	}
	return DataMachine
}

// ProjectBinds returns the paths in a service's LabelProjectBinds. It ignores a label that is no such list.
func ProjectBinds(labels map[string]string) (paths []string) {
	if json.Unmarshal([]byte(labels[LabelProjectBinds]), &paths) != nil {
		return nil
	}
	return paths
}
