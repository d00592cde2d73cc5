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

// A change that cannot arrive in a volume refuses the deploy, whatever its file is called.

// refuse stops the deploy of the services that mount root.
func (a *adapter) refuse(p *place, root, format string, args ...any) {
	err := fmt.Errorf("%sservice %s: %s", p.At, p.Service, fmt.Sprintf(format, args...))
	a.Files = append(a.Files, FileChanges{Path: root, Refusal: err})
}

// warn adds a warning about the files of root.
func (a *adapter) warn(root, text string) {
	a.Files = append(a.Files, FileChanges{Path: root, Warnings: []string{text}})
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
	a.reportDatabases(s)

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
func (a *adapter) reportWithheld(p *place, root string, o *origins, fileOf func(name string) string) {
	volume := a.volumeName(root)
	names := slices.DeleteFunc(slices.Clone(o.withheld), func(name string) bool {
		return a.wasImported(volume) && !a.isNewerThanService(p, fileOf(name)) // the import has brought it
	})
	if len(names) == 0 {
		return
	}

	send := "run `git add`"
	if o.repository == nil {
		send = "write " + line(p.Bind, compose.MountCopy)
	}
	text := fmt.Sprintf("%s is not sent: %s started empty, so it receives only what git tracks. To send it, %s; if it "+
		"is this machine's data, list it in .gitignore", List(inProject(root, names)), root, send)
	if a.predatesRecord(p, volume) {
		a.warn(root, text)
	} else {
		a.refuse(p, root, "%s", text)
	}
}

// isNewerThanService reports whether a local file was written after the last update of a place's service.
func (a *adapter) isNewerThanService(p *place, file string) bool {
	info, err := os.Lstat(file)
	return err == nil && info.ModTime().After(a.swarm.updated[a.Service(p.Service).Spec.Name])
}
