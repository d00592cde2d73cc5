package project

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/checkout"
)

// A path that stays a bind mount does not get the files of a laptop or of CI. So a deploy from there compares its files
// with those that a running task sees, and is refused if it has an edit.

// maxCompared is how many files of a path are compared, the newest first.
const maxCompared = 500

var (
	// certificate matches the files that programs on a node renew, while a checkout may have old ones.
	certificate = regexp.MustCompile(`\.(pem|crt|cer|key|csr|p12|pfx)$`)
	// composeFile matches the files that take effect without being sent.
	composeFile = regexp.MustCompile(`compose.*\.ya?ml$`)
)

// TaskFiles reads the files of a running task. It is safe for concurrent use.
type TaskFiles interface {
	// Entry describes a path, or returns fs.ErrNotExist. It hashes a file only if that has the given size.
	Entry(path string, size int64) (checkout.Entry, error)
	Close() error
}

// ownFile is a file of the checkout. Its info is nil if git has deleted it.
type ownFile struct {
	path string
	info fs.FileInfo
}

func (f ownFile) modified() time.Time {
	if f.info == nil {
		return time.Time{}
	}
	return f.info.ModTime()
}

// refuseUnused refuses the edits to a place that stays the path source of the nodes. It warns if it cannot tell.
func (a *adapter) refuseUnused(p *place, source string) {
	files := a.ownFiles(p)
	if len(files) == 0 {
		return
	}

	edited, isComplete := a.findEdits(p, files)
	count := len(edited)
	if isDir(p.Source) {
		edited = slices.DeleteFunc(edited, certificate.MatchString)
	}

	useYours := "update " + source + " on the node and deploy there"
	if !a.isWritten(p) {
		useYours = "write " + line(p.Bind, compose.MountSend)
	}
	ways := fmt.Sprintf("to use your files, %s; to keep the node's, write %s", useYours,
		line(p.Bind, compose.MountNode))
	switch {
	case len(edited) > 0:
		a.refuse(p, p.Path, "your edit of %s cannot arrive, because the service mounts %s of its node: %s",
			List(inProject(p.Path, edited)), source, ways)
	case !isComplete, count > 0:
		text := fmt.Sprintf("your files in %s are not used, and may differ from %s on the node: %s", p.Path, source,
			ways)
		a.Files = append(a.Files, FileChanges{Path: p.Path, Warnings: []string{text}})
	}
}

// ownFiles returns the files of a place that belong to the project and are no data, the newest first.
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
		if !isInside(p.Source, file) || isNoContent || isData(file) || (!o.tracks(file) && o.ignores(file)) {
			continue
		}

		info, err := os.Lstat(file)
		if err == nil && info.Mode().IsRegular() {
			files = append(files, ownFile{file, info})
		} else if errors.Is(err, fs.ErrNotExist) && !o.tracks(file) {
			files = append(files, ownFile{path: file})
		}
	}
	slices.SortStableFunc(files, func(x, y ownFile) int { return y.modified().Compare(x.modified()) })
	return files
}

// findEdits returns the names in a place of the files that are edits, and whether all could be compared.
func (a *adapter) findEdits(p *place, files []ownFile) (edited []string, isComplete bool) {
	task, b := a.openBound(p)
	if task == nil {
		return nil, false
	}
	defer task.Close()

	// Other mounts have places of their own, or hide the node's files.
	isOuter := func(target string) bool { return isInside(target, b.Target) }
	inner := slices.DeleteFunc(mountTargets(a.container(b)), isOuter)

	names := make([]string, min(len(files), maxCompared))
	var all errgroup.Group
	all.SetLimit(askedAtOnce)
	for i, f := range files[:len(names)] {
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
	isComplete = all.Wait() == nil && len(files) <= maxCompared

	edited = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	slices.Sort(edited)
	return edited, isComplete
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
	case err != nil, theirs.Kind != checkout.File:
		return false, err
	case f.info == nil:
		return true, nil
	case theirs.Modified > f.info.ModTime().Unix()+1: // an archive may round the time up
		return false, nil
	}

	content, err := os.Open(f.path)
	if err != nil {
		return false, err
	}
	defer content.Close()

	hash, err := checkout.Hash(content)
	return err == nil && hash != theirs.Hash, err
}
