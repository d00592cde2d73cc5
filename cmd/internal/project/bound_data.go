package project

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/caches"
)

// A bind mount's data stays behind when its path is renamed, or is deployed from another checkout. That stops the
// deploy. But CI may deploy source code from a new checkout each time, and leaves caches and builds behind.

// boundSource returns the path on the nodes of a place that stays a bind mount.
func (p *place) boundSource() string {
	if p.former != nil {
		return p.former.Source
	}
	return p.Source
}

// refuseHiddenBinds refuses a bind mount that would not show the data which the deployed one has.
func (a *adapter) refuseHiddenBinds(p *place) {
	for _, b := range p.binds {
		s := a.Service(b.Service)
		m := a.swarm.deployedMount(s, b.Target)
		wasOwn := slices.Contains(state.ProjectBinds(a.swarm.Deployed[s.Spec.Name].Labels), path.Clean(m.Source))
		if m.Type != mount.TypeBind || m.ReadOnly || (!wasOwn && !a.isOwn(p)) || a.mayStartAnew(b) {
			continue
		}

		if path.Clean(m.Source) == path.Clean(p.boundSource()) {
			a.refuseMoved(b, m.Source)
		} else if remedy := a.leftBehind(b, m.Source, p.boundSource()); remedy != "" {
			a.refuse(&place{Bind: b}, p.Path, "it has its data at %s in %s, and %s lacks that: %s; to start without "+
				"the data, %s", b.Target, m.Source, p.boundSource(), remedy, a.labelRemedy(b))
		}
	}
}

// refuseMoved refuses a mount whose source has gone while a task still uses it. The next task would start empty.
func (a *adapter) refuseMoved(b compose.Bind, source string) {
	mayExist := a.swarm.nodeWithPath(source) != nil || a.silentNode(b) != nil || strings.Contains(source, "{{")
	if mayExist || a.Machine.Remote || !isMissing(source) || a.swarm.OpenTask == nil {
		return
	}

	task, err := a.swarm.OpenTask(a.Service(b.Service).Spec.Name)
	if err != nil {
		return
	}
	defer task.Close()

	a.refuse(&place{Bind: b}, b.Path, "%s was moved or removed while a task uses it, and the next task would start "+
		"without its data: move it back, or write its new path; to start without the data, run `meshswarm stack stop "+
		"%s` first", source, a.Name)
}

// leftBehind says how the data in a mount's old source gets to the next one, or returns "" if there is none to take.
func (a *adapter) leftBehind(b compose.Bind, old, next string) (remedy string) {
	move := fmt.Sprintf("run `mv -T %s %s`", shellWord(old), shellWord(next))
	if a.Machine.Remote || isMissing(old) {
		if n := a.swarm.nodeWithFiles(old); n != nil && a.swarm.nodeWithFiles(next) == nil {
			return move + " on node " + n.name()
		}
		return ""
	}

	name := a.lackedData(b, old, next)
	entries, _ := os.ReadDir(next) // a path that is missing, or a file, has none
	switch {
	case name == "":
		return ""
	case len(entries) == 0:
		return move
	case isBlank(next):
		return fmt.Sprintf("run `meshswarm stack stop %s && cp -a %s %s`", a.Name, shellWord(old+"/."), shellWord(next))
	}
	return fmt.Sprintf("stop the stack, and move %s and the rest of the data there", name)
}

// isBlank reports whether a path is missing, an empty file, or a directory with nothing but placeholders.
func isBlank(source string) bool {
	info, err := os.Stat(source)
	if err == nil && !info.IsDir() {
		return info.Size() == 0
	}
	return isMissing(source) || !hasFiles(source)
}

// lackedData returns a name in the local path old that git does not track and next lacks, or "". Known caches count
// only if next is blank.
func (a *adapter) lackedData(b compose.Bind, old, next string) (found string) {
	top, root := filepath.Dir(old), old
	if isDir(old) {
		top, root = old, old+string(filepath.Separator) // it may be a link
	}
	r, takesAll := openRepository(top), isBlank(next)
	deployed := a.swarm.updated[a.Service(b.Service).Spec.Name]

	_ = filepath.WalkDir(root, func(file string, d fs.DirEntry, unreadable error) error {
		if d == nil {
			return nil
		}

		name, _ := filepath.Rel(old, file) // it is inside
		counterpart := filepath.Join(next, name)
		inProject := path.Join(b.Path, filepath.ToSlash(name))
		if d.IsDir() {
			inProject += "/"
		}

		hasOwnMount := name != "." && slices.ContainsFunc(a.Binds, func(o compose.Bind) bool {
			return o.Source == file || o.Source == counterpart
		})
		isSkipped := hasOwnMount || litter(d.Name()) || (!takesAll && caches.IsDerived(inProject))
		isLacked := false
		switch {
		case isSkipped && d.IsDir():
			return fs.SkipDir
		case unreadable != nil: // such as a database's directory
			isLacked = isBlank(counterpart)
		case isSkipped, !d.Type().IsRegular(), slices.Contains(placeholders, d.Name()), r != nil && r.tracks(file):
		case takesAll:
			isLacked = name != "." || !isBlank(file)
		case isMissing(counterpart):
			isWritten := r != nil || isNewer(d, deployed) // without git, it may be a file of the last release
			isLacked = isWritten || isLogOrDatabase(file)
		}

		if isLacked {
			found = name
			return fs.SkipAll
		}
		return nil
	})
	return found
}

func isNewer(d fs.DirEntry, than time.Time) bool {
	info, err := d.Info()
	return err == nil && info.ModTime().After(than)
}
