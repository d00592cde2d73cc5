package project

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// mountSeeded replaces the bind mounts of a place by its seeded volume, and adds the line for the plan.
func (a *adapter) mountSeeded(p *place) {
	for _, b := range p.binds {
		a.replaceMount(b, func(m *mount.Mount) { *m = a.volumeMount(p, b.Target, b.ReadOnly) })
	}
	volume := a.volumeName(p.root)
	text := fmt.Sprintf("volume %s starts with its files, gets your edits, and keeps what tasks write; all tasks that "+
		"mount it run on one node", volume)
	if name, isBelow := below(p.root, p.Path); isBelow {
		text = fmt.Sprintf("its files are in %s of volume %s", name, volume)
	}
	_, exists := a.volumes[volume]
	switch {
	case exists && !a.isPristine(volume): // tasks do write there
	case a.isSourceTree(p.Source) && a.Service(p.Service).Build != nil:
		text += ". Production rarely needs this mount: if it holds no data, run the code in the image with " +
			line(p.Bind, compose.MountOmit)
	case p.writes && p.As == "":
		text += ". If nothing writes there, add :ro to spread them"
	}
	a.Conversions = append(a.Conversions, Conversion{Do: "copy", Path: p.Path, Text: text, Known: p.known})
}

// isSourceTree reports whether a directory contains the project, or the context of a build.
func (a *adapter) isSourceTree(dir string) bool {
	return isInside(dir, a.Dir) || slices.ContainsFunc(a.Services, func(s compose.Service) bool {
		return s.Build != nil && isInside(dir, s.Build.Context)
	})
}

// volumeUse is a mount of a volume.
type volumeUse struct {
	mount.Mount
	service   string
	container *swarm.ContainerSpec
	// inner has the names in the volume that the container's other mounts cover.
	inner []string
}

// sees reports whether the mount includes a name in the volume, or a part of it.
func (u volumeUse) sees(name string) bool {
	subpath := path.Clean(u.VolumeOptions.Subpath)
	return isInside(subpath, name) || isInside(name, subpath)
}

// usesOf returns the mounts of a seeded volume.
func (a *adapter) usesOf(volume string) (uses []volumeUse) {
	for _, s := range a.Services {
		c := s.Spec.TaskTemplate.ContainerSpec
		for _, m := range c.Mounts {
			if m.Source != volume || !state.IsSeeded(m) {
				continue
			}
			use := volumeUse{Mount: m, service: s.Spec.Name, container: c}
			for _, target := range mountTargets(c) {
				if name, isBelow := below(path.Clean(m.Target), target); isBelow {
					use.inner = append(use.inner, path.Join(m.VolumeOptions.Subpath, name))
				}
			}
			uses = append(uses, use)
		}
	}
	return uses
}

// addSeeds gives every mount of a seeded volume its files. All mounts must have been converted before.
func (a *adapter) addSeeds() {
	var all []*succession
	done := map[string]bool{}
	for _, p := range a.places {
		if p.kind != compose.MountCopy || p.err != nil || done[p.root] {
			continue
		}
		done[p.root] = true

		s, err := a.newSuccession(p)
		if err != nil {
			p.err = a.withRemedy(p, err)
		} else if s != nil {
			all = append(all, s)
		}
	}

	// Whoever passes --remove-leftovers because of a refusal may have a fresh clone, without the build and the .env.
	sparesIgnored := slices.ContainsFunc(all, func(s *succession) bool { return len(s.undecided()) > 0 })
	for _, s := range all {
		var removed []string
		switch {
		case !a.swarm.RemovesLeftovers:
			a.refuseLeftovers(s)
		case sparesIgnored, s.lacksPath:
			removed = s.undecided()
		default:
			removed = s.changes.Leftovers
		}

		if err := a.succeed(s, removed); err != nil {
			s.place.err = a.withRemedy(s.place, err)
		}
	}
}

// useSeed gives the mounts of a volume the secret with its files.
func useSeed(uses []volumeUse, secret string) {
	for _, use := range uses {
		at := &swarm.SecretReferenceFileTarget{Name: path.Clean(use.Target), Mode: state.SeedMode}
		use.container.Secrets = append(use.container.Secrets, &swarm.SecretReference{SecretName: secret, File: at})
	}
}

// newSuccession reads the files of a place's volume, and its past. It returns nil if the volume keeps its seed.
func (a *adapter) newSuccession(p *place) (*succession, error) {
	volume := a.volumeName(p.root)
	s := &succession{place: p, uses: a.usesOf(volume), source: p.Source}
	if name, isBelow := below(p.root, p.Path); isBelow {
		s.source = filepath.Clean(strings.TrimSuffix(p.Source, filepath.FromSlash(name)))
	}
	_, exists := a.volumes[volume]
	s.lacksPath = exists && isMissing(s.source)
	s.predatesRecord = a.predatesRecord(p, volume)

	wasFile := a.seeded[volume] == state.SeededFile
	if exists && !s.lacksPath && p.root == p.Path && wasFile != isFile(s.source) {
		return nil, fmt.Errorf("%w: choose another name, or remove the stack and volume %s", errOtherType, volume)
	}

	o, err := a.originsFor(p, s)
	if err != nil {
		return nil, err
	}
	canTellDeletions := o.repository != nil && s.last.isDeployed && s.last.files != nil && !wasFile
	if s.lacksPath && !canTellDeletions {
		return nil, a.keepSeed(s)
	}

	if err := a.readSeed(s, o); err != nil {
		return nil, err
	}
	if err := a.screenSeed(s); err != nil {
		return nil, err
	}
	if !exists && !a.isSourceTree(s.source) {
		if len(s.data) > 0 {
			return nil, fmt.Errorf("%s is a program's data, and may be this machine's own", s.data[0])
		}
		if len(s.unreadable) > 0 {
			return nil, fmt.Errorf("%s cannot be read", s.fileOf(s.unreadable[0]))
		}
	}
	a.reportUnsent(s)
	a.noteScript(p, s.script)

	s.findLeftovers()
	s.addLeftovers()
	s.requireMounts(s.uses)
	s.setTerms(projectfiles.Terms{TrackedOnly: o.trackedOnly, Removed: s.last.files[projectfiles.Top].Terms.Removed})
	s.changes = projectfiles.NewMerge(s.have, s.files()).Changes()
	return s, nil
}

// originsFor reads the past of a place's volume into s, and returns what finds the origins of its files.
func (a *adapter) originsFor(p *place, s *succession) (_ *origins, err error) {
	volume := a.volumeName(p.root)
	if _, exists := a.volumes[volume]; exists {
		if s.last, err = a.lastVersion(a.seedName(p.root)); err != nil {
			return nil, err
		}
		s.have, s.holder = a.swarm.contentsOf(volume, s.last.files)
	}
	o := a.originsOf(s.source)
	o.before = s.last.files
	if o.before == nil {
		o.before = s.have.Sent
	}
	wantsAll := slices.ContainsFunc(a.places, func(q *place) bool {
		return q.Path == p.root && q.As == compose.MountCopy
	})
	startedEmpty := o.before[projectfiles.Top].Terms.TrackedOnly || slices.Contains(a.startedEmpty, volume)
	o.trackedOnly = startedEmpty && !wantsAll
	o.doubtsNew = o.trackedOnly && !a.isEmpty(volume)
	o.sendsDatabases = a.sendsDatabases(p, volume)
	o.written = s.have.Changed
	o.keptApart = a.plainPathsIn(p.root)
	return o, nil
}

// plainPathsIn returns the sources of the mounts that have `x-mount: volume`, but are in the seeded volume of root.
func (a *adapter) plainPathsIn(root string) (sources []string) {
	for _, b := range a.Binds {
		isInVolume := slices.ContainsFunc(a.places, func(p *place) bool { return p.Path == b.Path && p.root == root })
		if b.As == compose.MountVolume && isInVolume {
			sources = append(sources, b.Source)
		}
	}
	return sources
}

var errOtherType = errors.New("it has changed between a file and a directory")

// keepSeed keeps the deployed seed, if any, of a volume whose path this checkout lacks, and git cannot tell why.
func (a *adapter) keepSeed(s *succession) error {
	p := s.place
	deployed := a.deployedArchive(a.seedName(p.root))
	if deployed == nil && a.isFileVolume(p) {
		return errors.New("it is missing")
	}

	a.explain("keep", p.root, "it is missing here, so volume %s keeps the files that it has", a.volumeName(p.root))
	if deployed != nil {
		a.keepSecret(s, deployed.SecretName)
	}
	return nil
}

// readSeed reads the files of a volume into s. It leaves out what no mount shows, such as node_modules.
func (a *adapter) readSeed(s *succession, o *origins) error {
	t, uses := a.newTree(), s.uses
	s.tree = t
	t.origins = o
	t.keys = a.newKeyFilter(containersUsing(uses)...)
	t.isHidden = func(name string) bool {
		covers := func(u volumeUse) bool { return slices.Contains(u.inner, name) }
		shows := func(u volumeUse) bool { return u.sees(name) && !covers(u) }
		return slices.ContainsFunc(uses, covers) && !slices.ContainsFunc(uses, shows)
	}
	if s.lacksPath { // git removes a directory with its last file
		t.require(projectfiles.Top)
		t.entries[0].Mode = int64(s.last.files[projectfiles.Top].Mode)
		return nil
	}

	if err := a.checkSource(s.place, s.source); err != nil {
		return err
	}
	name := projectfiles.Top
	if isFile(s.source) {
		name = path.Base(s.place.root)
		t.require(projectfiles.Top)
	}
	return t.read(a.Dir, s.source, name)
}

// requireMounts makes sure that a volume gets what is mounted from it or on it.
func (t *tree) requireMounts(uses []volumeUse) {
	for _, use := range uses {
		subpath := path.Clean(use.VolumeOptions.Subpath)
		if state.IsSeededFile(use.Mount) {
			t.requireFile(subpath)
			continue
		}
		t.require(subpath)
		if !use.ReadOnly {
			continue
		}
		// An engine cannot create a mount point in a read-only mount.
		for _, m := range use.container.Mounts {
			inner, isBelow := below(path.Clean(use.Target), path.Clean(m.Target))
			if isBelow && m.Type != mount.TypeBind && !state.IsSeededFile(m) {
				t.require(path.Join(subpath, inner))
			}
		}
	}
}

// requireFile makes sure that a volume gets a file, because it is mounted. A file that the tree lacks is added empty.
func (t *tree) requireFile(name string) {
	t.require(path.Dir(name))
	if i := slices.IndexFunc(t.entries, func(e entry) bool { return e.Name == name }); i >= 0 {
		t.markMounted(&t.entries[i])
	} else {
		t.addEmptyFile(entry{Name: name, Mode: 0o644})
	}
}
