package project

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile"
	"github.com/meshswarm/meshswarm/cmd/compose"
)

// Users keep access files and the keys of their backups beside their Compose files. No task gets those with a path,
// unless it also gets them as secrets. A path that is sent leaves them out, and a bind mount is refused.

// maxSearched is how many entries of a bind mount are searched for keys, from the top down. It may hold any amount of
// data.
const maxSearched = 20_000

// keyFilter finds the keys that the containers which mount a path must not get.
type keyFilter struct {
	finder keyfile.Finder
	// isGranted reports whether they all get a file as a secret.
	isGranted func(file string) bool

	// leftOut has the keys in a tree, by their names. refusals has those that cannot be left out.
	leftOut  map[string]keyfile.Key
	refusals []error
}

func (a *adapter) newKeyFilter(containers ...*swarm.ContainerSpec) *keyFilter {
	isGranted := func(file string) bool {
		content, err := os.ReadFile(file)
		lacksIt := func(c *swarm.ContainerSpec) bool { return !a.hasSecret(c, content) }
		return err == nil && !slices.ContainsFunc(containers, lacksIt)
	}
	return &keyFilter{finder: keyfile.Local(), isGranted: isGranted, leftOut: map[string]keyfile.Key{}}
}

// hasSecret reports whether a container gets a secret with some content.
func (a *adapter) hasSecret(c *swarm.ContainerSpec, content []byte) bool {
	return slices.ContainsFunc(a.Secrets, func(s compose.Secret) bool {
		isIt := func(r *swarm.SecretReference) bool { return r.SecretName == s.Spec.Name }
		return bytes.Equal(s.Spec.Data, content) && slices.ContainsFunc(c.Secrets, isIt)
	})
}

func (a *adapter) containersOf(p *place) (containers []*swarm.ContainerSpec) {
	for _, b := range p.binds {
		containers = append(containers, a.container(b))
	}
	return containers
}

func containersUsing(uses []volumeUse) (containers []*swarm.ContainerSpec) {
	for _, use := range uses {
		containers = append(containers, use.container)
	}
	return containers
}

func (f *keyFilter) keyIn(file string) keyfile.Key {
	key := f.finder.InFile(file)
	if key.Found() && key.Kind != keyfile.Backup && f.isGranted(file) {
		return keyfile.Key{}
	}
	return key
}

// holdsBack reports whether a file stays out of its tree. f is nil for a tree that is not sent.
func (f *keyFilter) holdsBack(at position) bool {
	if f == nil {
		return false
	}

	key := f.keyIn(at.file)
	switch {
	case !key.Found():
		return false
	case key.Embedded, at.isMounted: // the service would miss it
		f.refusals = append(f.refusals, key.Refusal(fromHere(at.file)))
	default:
		f.leftOut[at.name] = key
	}
	return true
}

// reportKeys names the keys that a path's tree lacks, and returns the error for those that it cannot lack.
func (a *adapter) reportKeys(root string, f *keyFilter) error {
	for _, name := range slices.Sorted(maps.Keys(f.leftOut)) {
		text := f.leftOut[name].Describe(name) + ", so it is not sent"
		a.Conversions = append(a.Conversions, Conversion{Do: "skip", Path: root, Text: text})
	}
	return errors.Join(f.refusals...)
}

// refuseBoundKeys refuses a bind mount of a project's path that has a key. It sees only this machine's files. Those
// also count with an address or an access file, if a node has the same path: the command may still run on that node.
func (a *adapter) refuseBoundKeys(p *place) {
	source := p.boundSource()
	mayBeHere := !a.Machine.Remote || (source == p.Source && a.swarm.nodeWithPath(source) != nil)
	if !mayBeHere || !a.isOwn(p) {
		return
	}

	finder, refused := keyfile.Local(), map[string]bool{}
	for _, name := range searchedFiles(source) {
		file := filepath.Join(source, filepath.FromSlash(name))
		key := finder.InFile(file)
		isForUpload := key.Kind == keyfile.Backup && !a.isSourceTree(p.Source) // as in ./backups, and it is encrypted
		if !key.Found() || isForUpload {
			continue
		}

		i := slices.IndexFunc(p.binds, func(b compose.Bind) bool { return a.leaks(b, name, file) })
		if i >= 0 {
			a.refuse(&place{Bind: p.binds[i]}, p.Path, "%v. If a task has had it already, %s",
				fmt.Errorf("it mounts %s, where %w", p.Path, key.Refusal(fromHere(file))), key.Kind.Rotation())
			refused[file] = true
		}
	}
	a.refuseKeysInGit(p, refused)
}

// refuseKeysInGit refuses a bind mount that shows the .git of a repository with a key, unless that file is refused.
func (a *adapter) refuseKeysInGit(p *place, refused map[string]bool) {
	dir, gitName := p.boundSource(), ".git"
	if filepath.Base(dir) == ".git" {
		dir, gitName = filepath.Dir(dir), "."
	}
	if !isDir(filepath.Join(dir, ".git")) {
		return
	}

	keys := keyfile.Local().InGit(dir, func(file string) bool { return refused[file] })
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		file := filepath.Join(dir, filepath.FromSlash(name))
		if i := slices.IndexFunc(p.binds, func(b compose.Bind) bool { return a.leaks(b, gitName, file) }); i >= 0 {
			remedy := "remove that mount"
			if gitName != "." {
				remedy = "cover it with the mount `- " + path.Join(p.binds[i].Target, gitName) + "`"
			}
			a.refuse(&place{Bind: p.binds[i]}, p.Path, "it mounts %s, and %v", p.Path,
				keys[name].RefusalOfGit(fromHere(file), remedy))
		}
	}
}

// leaks reports whether a bind mount shows a container a file that it does not get as a secret.
func (a *adapter) leaks(b compose.Bind, name, file string) bool {
	c := a.container(b)
	return !isCovered(c, b.Target, name) && a.newKeyFilter(c).keyIn(file).Found()
}

// isCovered reports whether another mount of a container hides a name in the mount at top.
func isCovered(c *swarm.ContainerSpec, top, name string) bool {
	top = path.Clean(top)
	return slices.ContainsFunc(mountTargets(c), func(target string) bool {
		_, isBelow := below(top, target)
		return isBelow && target != top && isInside(target, path.Join(top, name))
	})
}

// searchedFiles returns the names of the regular files at or below a path, the shallowest first. It follows no link
// below the path, and skips what this account may not read.
func searchedFiles(source string) (names []string) {
	if isFile(source) {
		return []string{"."}
	}

	left := maxSearched
	for dirs := []string{"."}; len(dirs) > 0 && left > 0; dirs = dirs[1:] {
		entries := firstEntries(filepath.Join(source, filepath.FromSlash(dirs[0])), left)
		left -= len(entries)
		for _, e := range entries {
			name := path.Join(dirs[0], e.Name())
			if e.Type().IsRegular() {
				names = append(names, name)
			} else if e.IsDir() && !litter(e.Name()) {
				dirs = append(dirs, name)
			}
		}
	}
	return names
}

// firstEntries returns up to n entries of a directory, sorted.
func firstEntries(dir string, n int) []fs.DirEntry {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()

	entries, _ := f.ReadDir(n) // it returns those that it could read
	slices.SortFunc(entries, func(x, y fs.DirEntry) int { return strings.Compare(x.Name(), y.Name()) })
	return entries
}
