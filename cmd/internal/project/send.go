package project

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// send packs the files of a place, and replaces its bind mounts by a read-only mount of those files.
func (a *adapter) send(p *place) error {
	if a.staysPlain(p) && !isMissing(p.Source) {
		return fmt.Errorf("it is deployed in the form of meshswarm 0.4, which this command no longer sends: deploy "+
			"once with --adopt-defaults, and then it %s", a.plainChange(p))
	}

	t := a.newTree()
	t.keys = a.newKeyFilter(a.containersOf(p)...)
	t.isHidden = func(name string) bool {
		return !slices.ContainsFunc(p.binds, func(b compose.Bind) bool {
			return !slices.Contains(mountTargets(a.container(b)), path.Join(b.Target, name))
		})
	}
	name := a.secretName(p.Path)
	err := a.checkSource(p, p.Source)
	if err == nil {
		err = t.read(a.Dir, p.Source, ".")
	}
	if err == nil {
		err = a.screenSent(p, name, t)
	}
	if err == nil {
		err = a.pack(name, p.Path, t)
	}
	if err != nil {
		return a.withRemedy(p, err)
	}
	a.mountArchive(p, name, "")
	a.Sent = append(a.Sent, Sent{Path: p.Path, Secret: name, files: t.files()})
	text := "it is sent to the swarm, and is read-only"
	a.Conversions = append(a.Conversions, Conversion{Do: "send", Path: p.Path, Text: text, Known: p.known})
	a.noteScript(p, t.script)
	return nil
}

func (a *adapter) newTree() *tree {
	t := &tree{machine: a.Machine, maxSize: projectfiles.MaxSize, maxEntries: projectfiles.MaxEntries}
	for _, file := range a.SecretFiles {
		if absolute, err := filepath.Abs(file); err == nil {
			t.secretFiles = append(t.secretFiles, absolute)
		}
	}
	return t
}

// checkSource refuses to send what the Compose file does not show: a link in the project that leads out of it.
func (a *adapter) checkSource(p *place, source string) error {
	resolved, err := filepath.EvalSymlinks(source)
	if info, _ := os.Lstat(source); err != nil && info != nil {
		return fmt.Errorf("%s %w nowhere", source, errLink)
	}
	if err != nil {
		return err
	}
	if slices.Contains(strings.Split(filepath.ToSlash(resolved), "/"), ".git") {
		return fmt.Errorf("%s %w", source, errGit)
	}
	project, err := filepath.EvalSymlinks(a.Dir)
	if err != nil {
		return err
	}
	leavesProject := isInside(a.Dir, source) && !isInside(project, resolved)
	if leavesProject && p.As == "" {
		return fmt.Errorf("%s %w out of the project", source, errLink)
	}
	return nil
}

var errGit = errors.New("would send the project's .git")

// withRemedy adds the remedy to an error of reading or packing a place.
func (a *adapter) withRemedy(p *place, err error) error {
	switch {
	case errors.Is(err, errDeployedFiles), errors.Is(err, keyfile.ErrRefused):
		return err
	case errors.Is(err, errLink):
		return fmt.Errorf("%w: mount its target instead", err)
	case isMissing(p.Source) && p.known:
		return errors.New("the deployed services have its files, and it is missing here: deploy from a checkout that " +
			"has it, or remove the mount")
	case isMissing(p.Source):
		return errors.New("it is missing on this machine: create it, or correct the source")
	case errors.Is(err, errGit), errors.Is(err, errOtherType), errors.Is(err, fs.ErrNotExist):
		return err
	case a.isSourceTree(p.Source):
		return fmt.Errorf("%w. Move what the services do not need out of it, or run the code in the image with %s", err,
			line(p.Bind, compose.MountOmit))
	case !isDir(p.Source):
		return fmt.Errorf("%w; put the file into the image, or for data mount a directory in its place", err)
	}
	return fmt.Errorf("%w. For data, write %s, and to start with these files, first run `tar -C %s -c . | meshswarm "+
		"volume import %s`. Other files belong in the image", err, line(p.Bind, compose.MountVolume), p.Path,
		a.volumeName(p.Path))
}

// noteScript warns of a script with Windows line ends, unless its name is empty.
func (a *adapter) noteScript(p *place, name string) {
	if name != "" {
		a.Notes = append(a.Notes, fmt.Sprintf("%sservice %s: %s is a script with Windows line endings (CRLF), which "+
			"Linux cannot run: save it with LF", p.At, p.Service, name))
	}
}

// plainOwner is the owner in a reference to a plain archive, which has neither links nor private modes. That is the
// archive of a missing path, or one that 0.4 has stored. References to other archives name no owner.
const plainOwner = "0"

// sendEmpty gives the services an empty directory for a missing path, as Compose does.
func (a *adapter) sendEmpty(p *place) error {
	data, err := emptyArchive()
	if err != nil {
		return err
	}
	name := a.emptySecretName(p.Path)
	a.addSecret(name, p.Path, data)
	a.mountArchive(p, name, plainOwner)
	writable := p.Bind
	writable.ReadOnly = false
	a.Warnings = append(a.Warnings, fmt.Sprintf("%sservice %s: %s: neither this machine nor a node that answers has "+
		"it, so %s is an empty, read-only directory: create it here and deploy again, or for a directory that a "+
		"service writes to, write %s", p.At, p.Service, p.Path, p.Target, line(writable, compose.MountVolume)))
	return nil
}

// mountArchive replaces the bind mounts of a place by references to a secret with its files.
func (a *adapter) mountArchive(p *place, secret, owner string) {
	for _, b := range p.binds {
		a.removeMount(b)
		c := a.container(b)
		at := &swarm.SecretReferenceFileTarget{Name: path.Clean(b.Target), Mode: state.ArchiveMode}
		at.UID, at.GID = owner, owner
		c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: secret, File: at})
	}
}
