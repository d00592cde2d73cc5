package project

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A change that cannot arrive in a volume refuses the deploy. But a laptop that runs the project changes its uploads
// and logs all the time, and that is no edit. Among the files that git ignores, only their names tell the two apart.

var (
	// authoredFile matches the names of web builds and of settings.
	authoredFile = lazyregexp.New(`\.(html|m?js|css|env|conf|cfg|ini|toml|ya?ml)$|/\.env\.[^/]*$`)
	// dataDirectory matches the directories in which programs write such files, too.
	dataDirectory = lazyregexp.New(`/(uploads?|media|data|logs?|storage|tmp|var)/`)
	// buildFile matches the files that need the others of their build.
	buildFile = lazyregexp.New(`\.(html|m?js)$`)
)

// isAuthored reports whether a path of the project looks like a user's work, and not like a program's data.
func isAuthored(path string) bool {
	return authoredFile.MatchString(path) && !dataDirectory.MatchString(path)
}

// refuse stops the deploy of the services that mount root.
func (a *adapter) refuse(p *place, root, format string, args ...any) {
	err := fmt.Errorf("%sservice %s: %s", p.At, p.Service, fmt.Sprintf(format, args...))
	a.Files = append(a.Files, FileChanges{Path: root, Refusal: err})
}

// pathOf returns the project's path for a name in the volume.
func (s *succession) pathOf(name string) string {
	if isFile(s.source) {
		return s.place.root
	}
	return inProject(s.place.root, []string{name})[0]
}

// undecided returns the leftovers of which only the user knows whether they should stay, sorted.
func (s *succession) undecided() []string {
	names := slices.DeleteFunc(slices.Clone(s.displaced), func(name string) bool {
		return !slices.Contains(s.changes.Removed, name)
	})

	want := s.files()
	for _, name := range s.changes.Leftovers {
		e, isCarried := want[name]
		if !isCarried {
			e = s.have.Sent[name]
		}
		staysAnyway := e.Mounted || s.isLeftOut(name) || slices.Contains(placeholders, path.Base(name))
		if e.Origin != projectfiles.Untracked || staysAnyway || slices.Contains(s.sentKeys, name) {
			continue
		}
		if file := s.fileOf(name); !s.origins.tracks(file) && !s.origins.ignores(file) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// refuseLeftovers refuses to guess whether a missing file was deleted, or has never been in this checkout.
func (a *adapter) refuseLeftovers(s *succession) {
	names := s.undecided()
	if len(names) == 0 {
		return
	}

	keep := "list it in .gitignore"
	if len(s.displaced) > 0 {
		keep = "restore its directory, which a file, a link or another mount has replaced"
	}
	a.refuse(s.place, s.place.root, "this checkout lacks what an earlier deploy has sent although git did not track "+
		"it: %s. To remove that from the swarm, deploy once with --remove-leftovers; to keep it, %s",
		List(inProject(s.place.root, names)), keep)
}

// refuseStrays refuses a seed that lacks files which only the volume still has, as after `stack rm`. Unless tasks have
// written there, the next one may start on another node, without them.
func (a *adapter) refuseStrays(s *succession) {
	p := s.place
	mayLeave := s.holder != nil && !s.have.HoldsData && len(a.admitting(a.Service(p.Service))) > 1
	if strays := s.strays(); mayLeave && len(strays) > 0 && !a.swarm.RemovesLeftovers {
		a.refuse(p, p.root, "only volume %s on node %s still has %s, and a task may start on another node. Deploy "+
			"from a checkout that has that; to do without it, deploy once with --remove-leftovers",
			a.volumeName(p.root), s.holder.name(), List(inProject(p.root, strays)))
	}
}

// isSettled returns a test for the conflicts that are none: the file is a leftover, or the task seems to have the
// checkout's. A node does not hash every file that tasks have written, and then its size has to do.
func (s *succession) isSettled() func(name string) bool {
	want := s.files()
	return func(name string) bool {
		ours, theirs := want[name], s.have.Changed[name]
		areFiles := ours.Kind == projectfiles.File && theirs.Kind == projectfiles.File
		return ours.Carried || (areFiles && theirs.Hash == "" && theirs.Size == ours.Size)
	}
}

// refuseEdits refuses the edits that would overwrite what tasks have written.
func (a *adapter) refuseEdits(s *succession, c projectfiles.Changes) {
	isNoEdit := func(name string) bool {
		file := s.fileOf(name)
		return isData(file) || (s.origins.ignores(file) && !isAuthored(s.pathOf(name)))
	}
	conflicts := slices.DeleteFunc(slices.Clone(c.Conflicts), isNoEdit)
	for _, name := range conflicts[:min(len(conflicts), maxNamed)] {
		ways := s.waysOut(name)
		if file := s.fileOf(name); !s.origins.tracks(file) && !isAuthored(s.pathOf(name)) {
			ways += "; if each machine has its own, list it in .gitignore"
		}
		a.refuse(s.place, s.place.root, "both a task and your checkout have changed %s: %s", s.pathOf(name), ways)
	}
	if len(conflicts) > maxNamed {
		a.refuse(s.place, s.place.root, "the same goes for %s", List(inProject(s.place.root, conflicts[maxNamed:])))
	}

	var told []string
	want := s.files()
	for _, name := range c.Missed {
		if !isAuthored(s.pathOf(name)) {
			continue
		}

		unit := name
		if buildFile.MatchString(name) {
			unit = s.buildOf(name, want[name].Group)
		}
		if !slices.Contains(told, unit) && len(told) < maxNamed {
			told = append(told, unit)
			a.refuse(s.place, s.place.root, "your edit of %s cannot arrive, because git ignores it and a task has "+
				"written beside it (%s): %s", s.pathOf(name), List(inProject(s.place.root, c.Causes)), s.waysOut(unit))
		}
	}
}

// buildOf returns the ignored directory that a file of a group is in, or the file if there is none.
func (s *succession) buildOf(name, group string) string {
	dir := path.Clean(strings.TrimSuffix(group, "/*"))
	if isDir(s.fileOf(dir)) {
		return dir
	}
	return name
}

// fromHere returns a local path as a user would type it in the working directory.
func fromHere(file string) string {
	here, err := os.Getwd()
	if err != nil || !isInside(here, file) {
		return file
	}

	name, _ := filepath.Rel(here, file) // it is inside
	return "./" + filepath.ToSlash(name)
}

var plainWord = lazyregexp.New(`^[\w@%+=:,./-]+$`)

func shellWord(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// reportUnsent explains which files of a seed are not sent, and refuses to leave out one that git tracks.
func (a *adapter) reportUnsent(s *succession) {
	p := s.place
	if len(s.data) > 0 {
		a.explain("skip", p.root, "this machine's databases are not sent: %s", List(s.data))
	}

	isTrackedFile := func(name string) bool { return isFile(s.fileOf(name)) && s.origins.tracks(s.fileOf(name)) }
	if i := slices.IndexFunc(s.unreadable, isTrackedFile); i >= 0 {
		file := shellWord(fromHere(s.fileOf(s.unreadable[i])))
		a.refuse(p, p.root, "%s cannot be read: to send it, run `sudo chown $USER %s`; if it is data, run "+
			"`git rm --cached %[2]s`", s.pathOf(s.unreadable[i]), file)
	} else if len(s.unreadable) > 0 {
		a.explain("skip", p.root, "what cannot be read is not sent: %s", List(s.unreadable))
	}
}

// reportWithheld refuses the files that a volume does not receive, because it started empty and they are untracked.
// Those that seem to be this machine's data stop nothing.
func (a *adapter) reportWithheld(p *place, root string, o *origins) {
	paths := inProject(root, o.withheld)
	if len(paths) == 0 {
		return
	}

	// A repository ignores its data, so its other files are the user's work, unless an import has brought them.
	isWork := isAuthored
	if o.repository != nil && !a.wasImported(a.volumeName(root)) {
		isWork = func(name string) bool { return !dataDirectory.MatchString(name) }
	}
	if !slices.ContainsFunc(paths, isWork) {
		a.explain("skip", root, "this machine's data is not sent: %s", List(paths))
		return
	}

	send := "run `git add`"
	if o.repository == nil {
		send = "write " + line(p.Bind, compose.MountCopy)
	}
	a.refuse(p, root, "%s is not sent: %s started empty, so it receives only what git tracks. To send it, %s; if it "+
		"is this machine's data, list it in .gitignore", List(paths), root, send)
}
