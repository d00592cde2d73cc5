package project

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// maxEditSearched is how much of an edited file is searched for the names of other files, in bytes.
const maxEditSearched = 16 << 20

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

// isEdit reports whether a change of a file counts as the user's work, which that of a log, a database or a cache does
// not. Unlike a node, the command knows the file's content, and its path in the project.
func (s *succession) isEdit(name string) bool {
	file, origin := s.fileOf(name), projectfiles.Tracked
	if s.origins.ignores(file) {
		origin = projectfiles.Ignored
	}
	return !projectfiles.IsWrittenByPrograms(s.pathOf(name), origin) && !isDatabase(file)
}

// refuseConflicts refuses the edits that would overwrite what tasks have written.
func (a *adapter) refuseConflicts(s *succession, names []string) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !s.isEdit(name) })
	for _, name := range names[:min(len(names), maxNamed)] {
		a.refuse(s.place, s.place.root, "%s", s.describeConflict(name))
	}
	if len(names) > maxNamed {
		a.refuse(s.place, s.place.root, "the same goes for %s", List(inProject(s.place.root, names[maxNamed:])))
	}
}

func (s *succession) describeConflict(name string) string {
	return fmt.Sprintf("both a task and your checkout have changed %s: %s%s", s.pathOf(name), s.waysOut(name),
		s.wayApart(name))
}

// wayApart ends a refusal with the lines that keep an untracked file out of all later deploys. It is "" for others.
func (s *succession) wayApart(name string) string {
	file := s.fileOf(name)
	if s.origins.tracks(file) {
		return ""
	}

	var steps []string
	if !s.origins.ignores(file) {
		steps = append(steps, "list it in .gitignore")
	}
	if s.have.Sent[name].Kind != "" {
		dir := s.ignoredDirOf(name)
		mount := compose.Bind{Path: s.pathOf(dir), Target: s.volumeSide(name).pathOf(dir)}
		steps = append(steps, "stop sending the ignored files there with "+line(mount, compose.MountVolume))
	}
	if steps == nil {
		return ""
	}
	return "; if each machine has its own, " + strings.Join(steps, ", and ")
}

// ignoredDirOf returns the outermost ignored directory that a file is in, or else the directory next above it. In a
// volume for a single file, it returns that file.
func (s *succession) ignoredDirOf(name string) string {
	if isFile(s.source) {
		return name
	}

	group := s.files()[name].Group
	if dir := path.Clean(strings.TrimSuffix(group, "/*")); group != "" && isDir(s.fileOf(dir)) {
		return dir
	}
	return path.Dir(name)
}

// refuseHalves refuses an edit that names a new file of its group which is left alone, as a build's page names its
// scripts. Tasks would get one half of a change.
func (a *adapter) refuseHalves(s *succession, c projectfiles.Changes) {
	want := s.files()
	lacked := map[string]map[string]string{} // by group and base name
	for _, name := range c.Held {
		e := want[name]
		isInVolume := s.have.Sent[name].Kind != "" || s.have.Changed[name].Kind != ""
		mayBeAnyWord := path.Ext(name) == ""
		if isInVolume || mayBeAnyWord || e.Carried {
			continue
		}
		if lacked[e.Group] == nil {
			lacked[e.Group] = map[string]string{}
		}
		lacked[e.Group][path.Base(name)] = name
	}

	merge := projectfiles.NewMerge(s.have, want)
	for _, name := range c.Replaced {
		e := want[name]
		isNewContent := e.Kind == projectfiles.File && !e.Carried && !e.SameContent(s.have.Sent[name])
		if !isNewContent || lacked[e.Group] == nil || !s.isEdit(name) {
			continue
		}

		needed := namedIn(s.fileOf(name), lacked[e.Group])
		if needed == "" {
			continue
		}
		delete(lacked, e.Group) // one refusal has the remedy for all its files

		a.refuse(s.place, s.place.root, "your edit of %s needs %s, which cannot arrive, because git ignores it and a "+
			"task has written beside it (%s): %s%s", s.pathOf(name), s.pathOf(needed),
			s.pathOf(merge.WrittenBeside(needed, want[needed])), s.waysOut(s.ignoredDirOf(name)), s.wayApart(name))
	}
}

// namedIn returns the value of the first key of names that is a word in a local file, or "".
func namedIn(file string, names map[string]string) string {
	f, err := os.Open(file)
	if err != nil {
		return "" // packing the file reports that
	}
	defer f.Close()

	content, _ := io.ReadAll(io.LimitReader(f, maxEditSearched))
	isDelimiter := func(c rune) bool { return c <= ' ' || strings.ContainsRune("\"'`/\\()<>{}=,;:?#", c) }
	for word := range bytes.FieldsFuncSeq(content, isDelimiter) {
		if name := names[string(word)]; name != "" {
			return name
		}
	}
	return ""
}
