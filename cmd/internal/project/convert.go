package project

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// Conversion is a line of the plan: what takes the place of a path.
type Conversion struct {
	Do, Path, Text string
	// Known is set if only a dry run prints the line: an earlier deploy has done the same, or nothing is replaced.
	Known bool
}

// Report is the result of Adapt, apart from its changes to the project.
type Report struct {
	Conversions []Conversion
	// Notes need to be read only once, and Warnings at every deploy. Neither has a prefix.
	Notes, Warnings []string
	// Files says what becomes of the files in existing volumes, and which edits do not arrive. Sent has the read-only
	// paths, whose changes only the stack's plan knows.
	Files []FileChanges
	Sent  []Sent
	// WithKeys has the secrets with earlier versions of paths that contain a key of the swarm. They have to be removed
	// after the deploy.
	WithKeys []string
	// Uploads have to be sent before the stack's secrets are created.
	Uploads []Upload
	// Adopts says what today's defaults change about paths that 0.4 has stored. Each text begins with a path.
	Adopts []string
	// NewDevices has the services that get devices by stackdefaults.Devices, or would if their stack had that default.
	NewDevices []string
	// Paths has what has become of each path, for the stack's record.
	Paths map[string]state.PathRecord
	// Written has the seeded volumes in which tasks have written. The nodes know that sooner than the managers.
	Written []string
}

// adapter is the state of one call of Adapt.
type adapter struct {
	*compose.Project
	Report
	swarm *Swarm
	// volumes is Swarm.Volumes, with those that deployed services are about to create.
	volumes map[string]string
	// seeded is Swarm.Seeded, extended in the same way.
	seeded map[string]string
	// adopted has the plain volumes that become seeded ones in this deploy, and may have data. startedEmpty has those
	// that receive only tracked files.
	adopted, startedEmpty []string
	// repositories caches repositoryOf.
	repositories map[string]*repository
	places       []*place
	leftOut      []compose.Bind
	errs         []error
}

// Adapt replaces the bind mounts of a project's own paths. Its error lists everything that the swarm could not run.
func Adapt(p *compose.Project, s *Swarm) (Report, error) {
	a := &adapter{Project: p, swarm: s, volumes: map[string]string{}, seeded: map[string]string{}}
	a.repositories = map[string]*repository{}
	maps.Copy(a.volumes, s.Volumes)
	maps.Copy(a.seeded, s.Seeded)
	for _, spec := range s.Deployed {
		for _, m := range pointer.Value(spec.TaskTemplate.ContainerSpec).Mounts {
			if stands := state.ProjectPath(m); stands != "" {
				a.volumes[m.Source] = stands
				// The volume's own label counts, too: a stored spec of 0.4 mounts it without.
				a.seeded[m.Source] = cmp.Or(m.VolumeOptions.Labels[state.LabelSeeded], a.seeded[m.Source])
			}
		}
	}
	a.findPlaces()
	a.adoptVolumes()
	a.decide()
	for _, b := range a.leftOut {
		a.omit(b)
	}
	for _, p := range a.places {
		p.err = cmp.Or(p.err, a.checkAbandoned(p))
		if p.err == nil {
			p.err = a.convert(p)
		}
	}
	a.addSeeds()
	for _, p := range a.places {
		if p.err != nil {
			a.errs = append(a.errs, fmt.Errorf("%sservice %s: %s: %w", p.At, p.Service, p.Path, p.err))
			for _, b := range p.binds {
				// A placeholder volume keeps the mount from causing a second error in later checks.
				a.replaceMount(b, func(m *mount.Mount) {
					*m = mount.Mount{Type: mount.TypeVolume, Source: a.volumeName(p.Path), Target: b.Target}
				})
			}
		}
	}
	a.recordBinds()
	a.recordPaths()
	for _, n := range s.Nodes {
		for volume, changed := range n.ChangedFiles {
			if len(changed) > 0 {
				a.Written = append(a.Written, volume)
			}
		}
	}
	if s.ForDeployer {
		a.adaptTimeZone()
	}
	a.adaptDevices()
	a.reportObstacles()
	a.reportRestrictions()
	a.noteCapabilities()
	return a.Report, errors.Join(a.errs...)
}

// explain adds a line to a dry run. It is for what needs no action.
func (a *adapter) explain(do, path, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	a.Conversions = append(a.Conversions, Conversion{Do: do, Path: path, Text: text, Known: true})
}

func (a *adapter) container(b compose.Bind) *swarm.ContainerSpec {
	return a.Service(b.Service).Spec.TaskTemplate.ContainerSpec
}

func (a *adapter) removeMount(b compose.Bind) {
	c := a.container(b)
	c.Mounts = slices.DeleteFunc(c.Mounts, func(m mount.Mount) bool { return m.Target == b.Target })
}

// omit drops a mount. It marks the unnamed volumes below it with empty options, for state.IsBelowProject.
func (a *adapter) omit(b compose.Bind) {
	a.removeMount(b)
	mounts := a.container(b).Mounts
	for i, m := range mounts {
		_, isBelow := below(path.Clean(b.Target), m.Target)
		isUnnamed := m.Type == mount.TypeVolume && m.Source == ""
		if isBelow && isUnnamed && m.VolumeOptions == nil {
			mounts[i].VolumeOptions = &mount.VolumeOptions{}
		}
	}
	a.refuseHidden(b)
	text := fmt.Sprintf("service %s has its image's files at %s, and loses what it writes there", b.Service, b.Target)
	a.Conversions = append(a.Conversions, Conversion{Do: "omit", Path: b.Path, Text: text, Known: true})
}

// convert changes the specs of the services that mount a place, according to its kind.
func (a *adapter) convert(p *place) error {
	if p.kind == compose.MountNode {
		a.keep(p)
		a.refuseHiddenBinds(p)
		a.labelReplaced(p)
		a.followEdits(p)
		a.refuseBoundKeys(p)
		return nil
	}
	a.mountNested(p)
	switch {
	case p.kind == compose.MountCopy:
		a.mountSeeded(p)
	case p.kind == compose.MountVolume:
		a.mountVolume(p)
	case p.missing:
		return a.sendEmpty(p)
	default:
		return a.send(p)
	}
	return nil
}

// mountNested makes the volumes of the paths below a place appear there, too.
func (a *adapter) mountNested(p *place) {
	for _, o := range a.places {
		name, isBelow := below(p.Path, o.Path)
		if !isBelow || o.root != o.Path || o.err != nil {
			continue
		}
		if p.kind == compose.MountVolume && a.isFileVolume(o) {
			continue // it would hide the file that the plain volume may have
		}
		for _, b := range p.binds {
			c := a.container(b)
			m := a.volumeMount(o, path.Join(b.Target, name), b.ReadOnly)
			if !slices.Contains(mountTargets(c), m.Target) {
				c.Mounts = append(c.Mounts, m)
			}
		}
	}
}

// mountTargets returns the paths at which a container has mounts, secrets and configs.
func mountTargets(c *swarm.ContainerSpec) (targets []string) {
	for _, m := range c.Mounts {
		targets = append(targets, path.Clean(m.Target))
	}
	for _, r := range c.Secrets {
		if target, err := state.SecretPath(r); err == nil {
			targets = append(targets, target)
		}
	}
	for _, r := range c.Configs {
		if target, err := state.ConfigPath(r); err == nil {
			targets = append(targets, target)
		}
	}
	return targets
}

// keep leaves a place as a bind mount of the nodes' path. If the path belongs to the project, it tells the user why.
func (a *adapter) keep(p *place) {
	source := p.Source
	if p.former != nil {
		source = p.former.Source
		for _, b := range p.binds {
			a.replaceMount(b, func(m *mount.Mount) { m.Source, m.BindOptions = source, p.former.BindOptions })
		}
	}
	if p.As != "" || !a.isOwn(p) {
		return
	}
	if !a.Machine.Remote {
		a.explain("bind", p.Path, "it stays a bind mount, because this command runs on a node; to let tasks run on "+
			"any node, write %s", line(p.Bind, a.likely(p)))
		return
	}
	why := "an earlier deploy has mounted it"
	if n := a.swarm.nodeWithPath(p.Source); n != nil {
		why = "node " + n.name() + " has it"
	}
	text := fmt.Sprintf("it stays the path %s of the nodes, because %s; x-mount changes that", source, why)
	a.Conversions = append(a.Conversions, Conversion{Do: "bind", Path: p.Path, Text: text, Known: a.isBound(p)})
	a.refuseUnused(p, source)
}

func (a *adapter) replaceMount(b compose.Bind, change func(*mount.Mount)) {
	mounts := a.container(b).Mounts
	if i := slices.IndexFunc(mounts, func(m mount.Mount) bool { return m.Target == b.Target }); i >= 0 {
		change(&mounts[i])
	}
}

func (a *adapter) volumeMount(p *place, target string, readOnly bool) mount.Mount {
	o := &mount.VolumeOptions{NoCopy: true,
		Labels: map[string]string{compose.LabelStack: a.Name, state.LabelProjectPath: p.root}}
	if name, ok := below(p.root, p.Path); ok {
		o.Subpath = name
	}
	if p.kind == compose.MountCopy {
		o.Labels[state.LabelSeeded] = "true"
		if a.isFileVolume(p) {
			o.Subpath = path.Base(p.Path)
		}
		if a.isFileVolume(p) || isFile(p.Source) {
			o.Labels[state.LabelSeeded] = state.SeededFile
		}
	}
	return mount.Mount{Type: mount.TypeVolume, Source: a.volumeName(p.root), Target: target, ReadOnly: readOnly,
		VolumeOptions: o}
}

func (a *adapter) mountVolume(p *place) {
	for _, b := range p.binds {
		a.replaceMount(b, func(m *mount.Mount) { *m = a.volumeMount(p, b.Target, b.ReadOnly) })
	}
	name := a.volumeName(p.root)
	text := "its files are in volume " + name + ", not on this machine"
	if sub, ok := below(p.root, p.Path); ok {
		text = "its files are in " + sub + " of volume " + name
	}
	a.Conversions = append(a.Conversions, Conversion{Do: "mount", Path: p.Path, Text: text, Known: p.known})

	switch {
	case p.withheld != nil:
		a.reportWithheld(p, p.Path, p.withheld, func(name string) string { return filepath.Join(p.Source, name) })
	case p.root == p.Path && a.Machine.Remote && isDirWithFiles(p.Source):
		a.explain("skip", p.Path, "your files are not sent to volume %s: `meshswarm cp` adds to it; to get your edits "+
			"there, write %s", name, line(p.Bind, compose.MountCopy))
	}
}
