package project

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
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
	// Known is set if only a dry run needs to say it: an earlier deploy has done the same, or nothing is replaced.
	Known bool
}

// Report is what Adapt has to tell.
type Report struct {
	Conversions []Conversion
	// Notes begin with "note: " or "warning: ".
	Notes []string
}

// adapter is the state of one call of Adapt.
type adapter struct {
	*compose.Project
	Report
	swarm  *Swarm
	choose Chooser
	// volumes is Swarm.Volumes, with those that deployed services are about to create.
	volumes map[string]string
	places  []*place
	leftOut []compose.Bind
	errs    []error
}

// Adapt replaces the bind mounts of a project's own paths. Its error has all that the swarm could not run.
// choose is nil if nobody can be asked.
func Adapt(p *compose.Project, s *Swarm, choose Chooser) (Report, error) {
	a := &adapter{Project: p, swarm: s, choose: choose, volumes: map[string]string{}}
	maps.Copy(a.volumes, s.Volumes)
	for _, spec := range s.Deployed {
		for _, m := range command.ValueOf(spec.TaskTemplate.ContainerSpec).Mounts {
			if stands := state.ProjectPath(m); stands != "" {
				a.volumes[m.Source] = stands
			}
		}
	}
	a.findPlaces()
	a.decide()
	for _, b := range a.leftOut {
		a.removeMount(b)
		a.Conversions = append(a.Conversions, Conversion{Do: "omit", Path: b.Path, Text: fmt.Sprintf("service %s runs "+
			"the code in its image, and loses what it writes to %s; to send the files, write %s", b.Service, b.Target,
			line(b, compose.MountSend))})
	}
	for _, p := range a.places {
		if p.err = cmp.Or(p.err, a.checkDeployed(p)); p.err == nil {
			p.err = a.convert(p)
		}
		if p.err != nil {
			a.errs = append(a.errs, fmt.Errorf("%sservice %s: %s: %w", p.At, p.Service, p.Path, p.err))
			for _, b := range p.binds {
				// So that it causes no second error.
				a.replaceMount(b, func(m *mount.Mount) {
					*m = mount.Mount{Type: mount.TypeVolume, Source: a.volumeName(p.Path), Target: b.Target}
				})
			}
		}
	}
	a.noteUnused()
	a.reportObstacles()
	a.reportRestrictions()
	a.noteCapabilities()
	return a.Report, errors.Join(a.errs...)
}

func (a *adapter) note(b compose.Bind, format string, args ...any) {
	a.Notes = append(a.Notes, fmt.Sprintf("note: %sservice %s: ", b.At, b.Service)+fmt.Sprintf(format, args...))
}

func (a *adapter) warn(p *place, format string, args ...any) {
	where := fmt.Sprintf("warning: %sservice %s: %s: ", p.At, p.Service, p.Path)
	a.Notes = append(a.Notes, where+fmt.Sprintf(format, args...))
}

func (a *adapter) container(b compose.Bind) *swarm.ContainerSpec {
	return a.Service(b.Service).Spec.TaskTemplate.ContainerSpec
}

func (a *adapter) removeMount(b compose.Bind) {
	c := a.container(b)
	c.Mounts = slices.DeleteFunc(c.Mounts, func(m mount.Mount) bool { return m.Target == b.Target })
}

// noteUnused names the stack's volumes that no path stands for any more, if there is a new one.
func (a *adapter) noteUnused() {
	i := slices.IndexFunc(a.places, func(p *place) bool {
		_, exists := a.volumes[a.volumeName(p.root)]
		return p.root != "" && p.err == nil && !exists
	})
	for _, name := range slices.Sorted(maps.Keys(a.volumes)) {
		if stands := a.volumes[name]; i >= 0 && stands != "" && name == a.volumeName(stands) &&
			!slices.ContainsFunc(a.places, func(p *place) bool { return p.root == stands }) {
			a.Notes = append(a.Notes, fmt.Sprintf("warning: %s%s gets a new, empty volume, and no service mounts %s, "+
				"which has the files of %s; to use those, write that path", a.places[i].At, a.places[i].Path,
				name, stands))
		}
	}
}

// checkDeployed refuses to take a project's volume away from a service, unless the user has chosen what replaces it.
func (a *adapter) checkDeployed(p *place) error {
	remedy := "write " + line(p.Bind, cmp.Or(p.kind, compose.MountNode))
	if p.kind == compose.MountVolume {
		if _, exists := a.volumes[a.volumeName(p.root)]; exists {
			return nil
		}
		remedy = "run `meshswarm volume create " + a.volumeName(p.root) + "`"
	} else if p.As != "" || p.chosen {
		return nil
	}
	for _, b := range p.binds {
		if m := a.swarm.deployedMount(a.Service(b.Service), b.Target); state.ProjectPath(m) != "" {
			return fmt.Errorf("service %s has its data at %s in volume %s, from %s: write that path again; to start "+
				"without the data, %s", b.Service, b.Target, m.Source,
				strings.TrimSuffix(state.ProjectPath(m)+"/"+m.VolumeOptions.Subpath, "/"), remedy)
		}
	}
	return nil
}

// convert gives the services what a place has become.
func (a *adapter) convert(p *place) (err error) {
	switch p.kind {
	case compose.MountNode:
		a.keep(p)
		a.labelReplaced(p)
		return nil
	case compose.MountSend:
		if p.missing {
			err = a.sendEmpty(p)
		} else {
			err = a.send(p)
		}
	default:
		a.mountVolume(p)
	}
	// Volumes of paths below this one appear there, too.
	for _, o := range a.places {
		if name, ok := below(p.Path, o.Path); ok && o.root == o.Path && o.err == nil {
			for _, b := range p.binds {
				c, m := a.container(b), a.volumeMount(o, path.Join(b.Target, name), b.ReadOnly)
				taken := func(o mount.Mount) bool { return path.Clean(o.Target) == m.Target }
				if !slices.ContainsFunc(c.Mounts, taken) {
					c.Mounts = append(c.Mounts, m)
				}
			}
		}
	}
	return err
}

// keep leaves the mounts of a node's path, and says why if the path is the project's.
func (a *adapter) keep(p *place) {
	source := p.Source
	if p.former != nil {
		source = p.former.Source
		for _, b := range p.binds {
			a.replaceMount(b, func(m *mount.Mount) { m.Source, m.BindOptions = source, p.former.BindOptions })
		}
	}
	if p.As != "" || !p.InProject() {
		return
	}
	if !a.Machine.Remote {
		text := "it stays a bind mount, because this command runs on a node"
		if !a.swarm.Old && (namesFile(p) || !p.writes) {
			text += "; to send it to the swarm, so that an edit updates the service, write " +
				line(p.Bind, compose.MountSend)
		}
		a.Conversions = append(a.Conversions, Conversion{Do: "bind", Path: p.Path, Text: text, Known: true})
		return
	}
	if a.swarm.Old {
		a.note(p.Bind, "%s is not sent to the swarm, which needs meshswarm 0.4 on all nodes: the task's node "+
			"needs the path %s", p.Path, p.Source)
		return
	}
	if p.silent != nil {
		a.warn(p, "node %s does not answer, and may have that path, so it stays the path %s of the nodes; on another "+
			"node the service starts with an empty directory. To keep it in the swarm instead, write %s",
			p.silent.name(), source, line(p.Bind, likely(p)))
		return
	}
	why := "a deployed service mounts it"
	if n := a.swarm.holder(p.Source, false); n != nil {
		why = "node " + n.name() + " has it"
	}
	a.Conversions = append(a.Conversions, Conversion{Do: "bind", Path: p.Path, Text: fmt.Sprintf("it stays the path "+
		"%s of the nodes, because %s; x-mount changes that", source, why)})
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
	if _, exists := a.volumes[name]; p.root != p.Path || !a.Machine.Remote || !isDir(p.Source) ||
		!hasFiles(p.Source, nil) {
		return
	} else if exists {
		a.note(p.Bind, "the files in %s are not sent: the service has those of volume %s, and `meshswarm cp` adds to "+
			"them", p.Path, name)
	} else {
		a.note(p.Bind, "the files in %s are not sent; to start with them, run `tar -C %[1]s -c . | meshswarm volume "+
			"import %s` before this deploy, or after removing the stack and that volume", p.Path, name)
	}
}

// send packs a place into a secret, and has the services mount that.
func (a *adapter) send(p *place) error {
	packed := archive{machine: a.Machine, roots: []string{a.Dir}, except: []string{filepath.Join(a.Dir, ".env")}}
	if p.As != "" || strings.HasPrefix(p.Path, "..") {
		packed.roots = append(packed.roots, p.Source)
	}
	for _, o := range a.places {
		if o.isBelow(p.Path) && o.kind == compose.MountVolume {
			packed.except = append(packed.except, o.Source)
		}
	}
	if err := a.checkPacked(p, &packed, packed.pack(p.Source)); err != nil {
		return err
	}
	name := a.secretName(p.Path)
	a.mountArchive(p, name, packed.data.Bytes())
	text := "it is sent as secret " + name + ", and is read-only"
	if p.writes && p.As == "" && isDir(p.Source) {
		text += "; if a service writes there, write " + line(p.Bind, compose.MountVolume)
	} else if p.writes && p.As == "" {
		text += "; if a service writes to it, mount a directory in its place"
	}
	a.Conversions = append(a.Conversions, Conversion{Do: "send", Path: p.Path, Text: text, Known: p.known})
	if packed.script != "" {
		a.note(p.Bind, "%s is a script with Windows line endings (CRLF), which Linux cannot run: save it with LF",
			packed.script)
	}
	return nil
}

// sendEmpty gives the services an empty directory for a missing path, as Compose does.
func (a *adapter) sendEmpty(p *place) error {
	data, err := emptyArchive()
	if err != nil {
		return err
	}
	a.mountArchive(p, a.emptySecretName(p.Path), data)
	writable := p.Bind
	writable.ReadOnly = false
	a.warn(p, "neither this machine nor a node has it, so %s is an empty, read-only directory: create it here and "+
		"deploy again, or for a directory that a service writes to, write %s", p.Target,
		line(writable, compose.MountVolume))
	return nil
}

// mountArchive adds a secret with the files of a place, and has the services mount it there.
func (a *adapter) mountArchive(p *place, name string, data []byte) {
	a.Secrets = append(a.Secrets, compose.Secret{Key: p.Path, Spec: swarm.SecretSpec{Data: data,
		Annotations: swarm.Annotations{Name: name,
			Labels: map[string]string{compose.LabelStack: a.Name, state.LabelProjectPath: p.Path}}}})
	for _, b := range p.binds {
		a.removeMount(b)
		c := a.container(b)
		c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: name, File: &swarm.SecretReferenceFileTarget{
			Name: path.Clean(b.Target), UID: "0", GID: "0", Mode: state.ArchiveMode}})
	}
}

// checkPacked adds the remedy to an error of packing, and refuses to send a database that a service would write to.
func (a *adapter) checkPacked(p *place, packed *archive, err error) error {
	if err == nil && packed.database != "" && p.writes && p.As == "" {
		err = fmt.Errorf("%s is a program's data, and what is sent is read-only", packed.database)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist) && packed.entries == 0 && p.known:
		return errors.New("the deployed services have its files, and it is missing here: deploy from a checkout that " +
			"has it, or remove the mount")
	case errors.Is(err, fs.ErrNotExist) && packed.entries == 0:
		return errors.New("it is missing on this machine: create it, or correct the source")
	case errors.Is(err, errLink):
		return fmt.Errorf("%w: remove it, or put a copy in its place", err)
	case !isDir(p.Source):
		return fmt.Errorf("%w; put the file into the image, or for data mount a directory in its place", err)
	}
	return fmt.Errorf("%w. For data, write %s, and to start with these files, first run `tar -C %s -c . | meshswarm "+
		"volume import %s`. Other files belong in the image", err, line(p.Bind, compose.MountVolume), p.Path,
		a.volumeName(p.Path))
}
