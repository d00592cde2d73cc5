package project

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/raft/state"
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
	// Uploads have to be sent before the stack's secrets are created.
	Uploads []Upload
	// Lacks says what today's defaults would change, for a stack without them. Held says what they leave as it is, and
	// why, because the change would hide or strand data. Each text begins with a path.
	Lacks, Held []string
	// Adopts has those changes for a stack that has today's defaults, or is getting them.
	Adopts []string
	// NewDevices has the services that get devices by defaults.Devices, or would if their stack had that default.
	NewDevices []string
	// Written has the seeded volumes in which tasks have written. The nodes know that sooner than the managers.
	Written []string
}

// adapter is the state of one call of Adapt.
type adapter struct {
	*compose.Project
	Report
	swarm  *Swarm
	choose Chooser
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
// choose is nil if nobody can be asked.
func Adapt(p *compose.Project, s *Swarm, choose Chooser) (Report, error) {
	a := &adapter{Project: p, swarm: s, choose: choose, volumes: map[string]string{}, seeded: map[string]string{}}
	a.repositories = map[string]*repository{}
	maps.Copy(a.volumes, s.Volumes)
	maps.Copy(a.seeded, s.Seeded)
	for _, spec := range s.Deployed {
		for _, m := range command.ValueOf(spec.TaskTemplate.ContainerSpec).Mounts {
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
		p.err = cmp.Or(p.err, a.checkDeployed(p))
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
	a.noteUnused()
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

func (a *adapter) note(b compose.Bind, format string, args ...any) {
	a.Notes = append(a.Notes, fmt.Sprintf("%sservice %s: ", b.At, b.Service)+fmt.Sprintf(format, args...))
}

// explain adds a line to a dry run. It is for what needs no action.
func (a *adapter) explain(do, path, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	a.Conversions = append(a.Conversions, Conversion{Do: do, Path: path, Text: text, Known: true})
}

func (a *adapter) warn(p *place, format string, args ...any) {
	where := fmt.Sprintf("%sservice %s: %s: ", p.At, p.Service, p.Path)
	a.Warnings = append(a.Warnings, where+fmt.Sprintf(format, args...))
}

func (a *adapter) container(b compose.Bind) *swarm.ContainerSpec {
	return a.Service(b.Service).Spec.TaskTemplate.ContainerSpec
}

func (a *adapter) removeMount(b compose.Bind) {
	c := a.container(b)
	c.Mounts = slices.DeleteFunc(c.Mounts, func(m mount.Mount) bool { return m.Target == b.Target })
}

// omit drops a mount. The unnamed volumes below it only shielded the image's files, so they are not kept.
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
	a.warnOfHidden(b)
	text := fmt.Sprintf("service %s has its image's files at %s, and loses what it writes there", b.Service, b.Target)
	a.Conversions = append(a.Conversions, Conversion{Do: "omit", Path: b.Path, Text: text, Known: true})
}

// warnOfHidden warns if a mount that is dropped has a volume to which tasks have written.
func (a *adapter) warnOfHidden(b compose.Bind) {
	m := a.swarm.deployedMount(a.Service(b.Service), b.Target)
	if state.ProjectPath(m) == "" || a.isPristine(m.Source) {
		return
	}
	a.warn(&place{Bind: b}, "the service no longer sees what tasks have written to %s. That stays in volume %s, and "+
		"comes back with the mount", b.Target, m.Source)
}

// noteUnused warns of the stack's volumes whose paths are no longer mounted, if this deploy creates a volume for
// another path. The user may have renamed the path.
func (a *adapter) noteUnused() {
	i := slices.IndexFunc(a.places, func(p *place) bool {
		_, exists := a.volumes[a.volumeName(p.root)]
		return p.root != "" && p.err == nil && !exists
	})
	if i < 0 {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(a.volumes)) {
		stands := a.volumes[name]
		if stands == "" || name != a.volumeName(stands) {
			continue
		}
		isMounted := slices.ContainsFunc(a.places, func(p *place) bool { return p.root == stands })
		if !isMounted && !a.isPristine(name) {
			a.Warnings = append(a.Warnings, fmt.Sprintf("%s%s gets a new%s volume, and no service mounts %s, "+
				"which has the files of %s. If you have renamed the path, %s", a.places[i].At, a.places[i].Path,
				map[string]string{compose.MountVolume: ", empty"}[a.places[i].kind], name, stands,
				a.renameRemedy(a.places[i], name)))
		}
	}
}

// checkDeployed refuses to take a project's volume away from a service, unless the user has chosen what replaces it.
func (a *adapter) checkDeployed(p *place) error {
	remedy := "write " + line(p.Bind, cmp.Or(p.kind, compose.MountNode))
	if p.isVolume() {
		if _, exists := a.volumes[a.volumeName(p.root)]; exists {
			return nil
		}
	}
	if p.kind == compose.MountVolume {
		remedy = "run `meshswarm volume create " + a.volumeName(p.root) + "`"
	} else if p.As != "" || p.chosen {
		return nil
	}
	for _, b := range p.binds {
		if m := a.swarm.deployedMount(a.Service(b.Service), b.Target); state.ProjectPath(m) != "" &&
			!a.isPristine(m.Source) {
			keep := "write that path again"
			if p.isVolume() && p.root == p.Path && m.VolumeOptions.Subpath == "" {
				keep = a.renameRemedy(p, m.Source)
			}
			if strings.HasSuffix(keep, remedy) {
				remedy = "only write that"
			}
			return fmt.Errorf("service %s has its data at %s in volume %s, from %s: %s; to start without the data, %s",
				b.Service, b.Target, m.Source, mountedPath(m), keep, remedy)
		}
	}
	return nil
}

// renameRemedy says how the data in a volume gets into the new volume of a place.
func (a *adapter) renameRemedy(p *place, volume string) string {
	if isFile(p.Source) || a.seeded[volume] == state.SeededFile {
		return "write the old path again"
	}
	remedy := fmt.Sprintf("to take the data along, run `meshswarm stack stop %s` and `meshswarm volume export %s | "+
		"meshswarm volume import %s` before you deploy", a.Name, volume, a.volumeName(p.root))
	if a.seeded[volume] != "" && p.kind == compose.MountCopy && p.As == "" {
		remedy += ", and also write " + line(p.Bind, compose.MountCopy)
	}
	return remedy
}

// mountedPath returns the project path that a mount of a project's volume stands for.
func mountedPath(m mount.Mount) string {
	root, subpath := state.ProjectPath(m), m.VolumeOptions.Subpath
	if subpath == "" || isFileVolume(m) {
		return root
	}
	return root + "/" + subpath
}

// convert changes the specs of the services that mount a place, according to its kind.
func (a *adapter) convert(p *place) error {
	if p.kind == compose.MountNode {
		a.keep(p)
		a.labelReplaced(p)
		a.followEdits(p)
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
		text := "it stays a bind mount, because this command runs on a node"
		if namesFile(p) || !p.writes {
			as, gain := compose.MountSend, "an edit updates the service"
			if p.writes {
				as = compose.MountCopy
			}
			if a.swarm.TodaysDefaults {
				gain = "tasks can run on any node"
			}
			text += "; to send it to the swarm, so that " + gain + ", write " + line(p.Bind, as)
		}
		a.Conversions = append(a.Conversions, Conversion{Do: "bind", Path: p.Path, Text: text, Known: true})
		return
	}
	if p.silent != nil {
		a.warn(p, "node %s does not answer, and may have that path, so it stays the path %s of the nodes; on another "+
			"node the service starts with an empty directory. To keep it in the swarm instead, write %s",
			p.silent.name(), source, line(p.Bind, a.likely(p)))
		return
	}
	why := "a deployed service mounts it"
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
	if p.withheld != nil {
		a.reportWithheld(p, p.Path, p.withheld)
		return
	}
	if p.missed != "" {
		a.Files = append(a.Files, FileChanges{Path: p.Path, Warnings: []string{p.missed}})
		return
	}
	if p.root != p.Path || !a.Machine.Remote || !isDirWithFiles(p.Source) {
		return
	}
	if _, exists := a.volumes[name]; exists {
		a.explain("skip", p.Path, "your files are not sent: the service has those of volume %s, and `meshswarm cp` "+
			"adds to them; to get your edits there, write %s", name, line(p.Bind, compose.MountCopy))
	} else {
		a.note(p.Bind, "the files in %s are not sent; to start with them, run `tar -C %[1]s -c . | meshswarm volume "+
			"import %s` before this deploy, or after removing the stack and that volume", p.Path, name)
	}
}
