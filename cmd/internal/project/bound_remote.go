package project

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A path that stays a bind mount does not get the files of a laptop or of CI. So a deploy from there compares its files
// with those that a running task sees, and is refused if it has an edit, or cannot tell.

var (
	// certificate matches the files that programs on a node renew, while a checkout may have old ones.
	certificate = lazyregexp.New(`\.(pem|crt|cer|key|csr|p12|pfx)$`)
	// composeFile matches the files that take effect without being sent.
	composeFile = lazyregexp.New(`compose.*\.ya?ml$`)
)

// TaskFiles reads the files of a running task. It is safe for concurrent use.
type TaskFiles interface {
	// Entry describes a path, or returns fs.ErrNotExist. It hashes a file only if that has the given size.
	Entry(path string, size int64) (projectfiles.Entry, error)
	Close() error
}

// ownFile is a file of the checkout. Its info is nil if git has deleted it.
type ownFile struct {
	path string
	info fs.FileInfo
	// edited is when it got its content.
	edited time.Time
}

// refuseUnused refuses the edits to a place that stays the path source of the nodes.
func (a *adapter) refuseUnused(p *place, source string) {
	files := a.ownFiles(p)
	if len(files) == 0 {
		return
	}
	if isDir(p.Source) {
		dateCertificates(files)
	}

	useYours := "update " + source + " on the node and deploy there"
	if !a.isWritten(p) {
		useYours = "write " + line(p.Bind, compose.MountSend)
	}
	ways := fmt.Sprintf("to use your files, %s; to keep the node's, write %s", useYours,
		line(p.Bind, compose.MountNode))

	edited, err := a.findEdits(p, files)
	switch {
	case len(edited) > 0:
		a.refuse(p, p.Path, "your edit of %s cannot arrive, because the service mounts %s of its node: %s",
			List(inProject(p.Path, edited)), source, ways)
	case err != nil && !a.isAsDeployed(p, files):
		a.refuse(p, p.Path, "the service mounts %s of its node, which cannot be compared with your %s (%v): %s",
			source, p.Path, err, ways)
	}
}

// isAsDeployed reports whether a place is known to have no edit, without asking a task.
func (a *adapter) isAsDeployed(p *place, files []ownFile) bool {
	digest := a.digestOf(p)
	if digest == "" {
		return !slices.ContainsFunc(files, func(f ownFile) bool { return f.info != nil })
	}
	return slices.ContainsFunc(p.binds, func(b compose.Bind) bool { return a.deployedDigest(b) == digest })
}

// dateCertificates gives certificates and their keys the date of the newest certificate in their directory. In a fresh
// clone they would otherwise be newer than those that the node has renewed.
func dateCertificates(files []ownFile) {
	issued := map[string]time.Time{}
	for _, f := range files {
		if dir, at := filepath.Dir(f.path), issueDate(f.path); at.After(issued[dir]) {
			issued[dir] = at
		}
	}

	for i, f := range files {
		if at := issued[filepath.Dir(f.path)]; !at.IsZero() && certificate.MatchString(f.path) {
			files[i].edited = at
		}
	}
}

// issueDate returns when the first certificate in a file became valid. It is zero if there is none.
func issueDate(file string) time.Time {
	if !certificate.MatchString(file) {
		return time.Time{}
	}

	content, _ := os.ReadFile(file) // the comparison reports it
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			return c.NotBefore
		}
	}
	return time.Time{}
}

// ownFiles returns the files of a place that belong to the project and are no data.
func (a *adapter) ownFiles(p *place) (files []ownFile) {
	o := a.originsOf(p.Source)
	var paths []string
	if r := o.repository; r != nil && !isFile(p.Source) {
		for _, name := range slices.Concat(slices.Sorted(maps.Keys(r.tracked)),
			slices.Sorted(maps.Keys(r.deletedSince(time.Time{})))) {
			paths = append(paths, filepath.Join(r.dir, name))
		}
	} else if a.checkoutWins(p) {
		_ = filepath.WalkDir(p.Source, func(file string, _ fs.DirEntry, _ error) error { // it skips what is unreadable
			paths = append(paths, file)
			return nil
		})
	}

	for _, file := range paths {
		name := filepath.Base(file)
		isNoContent := litter(name) || slices.Contains(placeholders, name) || composeFile.MatchString(name)
		if !isInside(p.Source, file) || isNoContent || isLogOrDatabase(file) || (!o.tracks(file) && o.ignores(file)) {
			continue
		}

		info, err := os.Lstat(file)
		if err == nil && info.Mode().IsRegular() {
			files = append(files, ownFile{path: file, info: info, edited: info.ModTime()})
		} else if errors.Is(err, fs.ErrNotExist) && !o.tracks(file) {
			files = append(files, ownFile{path: file})
		}
	}
	return files
}

// findEdits returns the names in a place of the files that are edits. Its error says why there may be more.
func (a *adapter) findEdits(p *place, files []ownFile) (edited []string, _ error) {
	task, b := a.openBound(p)
	if task == nil {
		return nil, errors.New("no running task shows it")
	}
	defer task.Close()

	// Other mounts have places of their own, or hide the node's files.
	isOuter := func(target string) bool { return isInside(target, b.Target) }
	inner := slices.DeleteFunc(mountTargets(a.container(b)), isOuter)

	names := make([]string, len(files))
	var all errgroup.Group
	all.SetLimit(askedAtOnce)
	for i, f := range files {
		name, _ := filepath.Rel(p.Source, f.path) // it is inside
		name = filepath.ToSlash(name)
		at := path.Join(b.Target, name)
		if slices.ContainsFunc(inner, func(target string) bool { return isInside(target, at) }) {
			continue
		}

		all.Go(func() error {
			isEdit, err := f.isEdit(task, at)
			if isEdit {
				names[i] = name
			}
			return err
		})
	}
	err := all.Wait()

	edited = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	slices.Sort(edited)
	return edited, err
}

// openBound returns a running task that binds a place, with its mount, or nil.
func (a *adapter) openBound(p *place) (TaskFiles, compose.Bind) {
	for _, b := range p.binds {
		s := a.Service(b.Service)
		if a.swarm.OpenTask == nil || a.swarm.deployedMount(s, b.Target).Type != mount.TypeBind {
			continue
		}
		if task, err := a.swarm.OpenTask(s.Spec.Name); err == nil {
			return task, b
		}
	}
	return nil, compose.Bind{}
}

// isEdit reports whether a file differs from the one at a path in a task, unless the node has changed that later.
func (f ownFile) isEdit(task TaskFiles, at string) (bool, error) {
	var size int64
	if f.info != nil {
		size = f.info.Size()
	}

	theirs, err := task.Entry(at, size)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return f.info != nil, nil
	case err != nil, theirs.Kind != projectfiles.File:
		return false, err
	case f.info == nil:
		return true, nil
	case theirs.Modified > f.edited.Unix()+1: // an archive may round the time up
		return false, nil
	}

	content, err := os.Open(f.path)
	if err != nil {
		return false, err
	}
	defer content.Close()

	hash, err := projectfiles.Hash(content)
	return err == nil && hash != theirs.Hash, err
}
