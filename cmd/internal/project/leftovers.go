package project

import (
	"archive/tar"
	"bytes"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// A leftover is a file that an earlier deploy has sent although git did not track it, and that this checkout lacks. It
// may be an upload or the asset of an old build. Each seed carries the leftovers of the one before, so it has all that
// its volume needs, and a rollback to it brings them back.

// The limits of projectfiles.Terms.Removed: for one deploy, and for what it inherits.
const (
	maxRemoved   = 50_000
	maxInherited = 5000
)

// succession is a new seed, with what it has to know of the volume's past.
type succession struct {
	*tree
	place  *place
	uses   []volumeUse
	source string
	// lacksPath is set if the checkout has nothing at source.
	lacksPath bool
	// predatesRecord is adapter.predatesRecord.
	predatesRecord bool
	last           version
	have           projectfiles.Contents
	// holder is the node that has reported have, or nil.
	holder *Node
	// carried has the entries of last that the seed takes over, each after its directory.
	carried projectfiles.Files
	// hadEntries has the directories that are not empty in last.
	hadEntries map[string]bool
	// displaced has the leftovers that cannot be carried, because a file, a link or another mount has taken the place
	// of their directory.
	displaced []string
	// sentKeys has the keys that earlier deploys have sent, sorted. They are never carried.
	sentKeys []string
	// changes is what the seed does to the volume if no leftover is removed.
	changes projectfiles.Changes
}

// fileOf returns the local path of a name in the volume.
func (s *succession) fileOf(name string) string {
	if isFile(s.source) {
		return s.source
	}
	return filepath.Join(s.source, filepath.FromSlash(name))
}

// findLeftovers fills in carried.
func (s *succession) findLeftovers() {
	s.carried, s.hadEntries = projectfiles.Files{}, map[string]bool{}
	for name := range s.last.files {
		s.hadEntries[path.Dir(name)] = true
	}
	local := s.files()
	var needsDir func(dir string) bool
	needsDir = func(dir string) bool {
		if dir != projectfiles.Top && s.isHidden(dir) {
			return false
		}
		if e, exists := local[dir]; exists || dir == projectfiles.Top {
			return e.Kind == projectfiles.Directory || dir == projectfiles.Top
		}
		if s.carried[dir].Kind == "" && needsDir(path.Dir(dir)) {
			s.carried[dir] = asLeftover(dir, s.last.files[dir])
		}
		return s.carried[dir].Kind != ""
	}
	for _, name := range s.last.files.Names() {
		if _, exists := local[name]; exists || slices.Contains(s.sentKeys, name) {
			continue
		}

		e, stays := s.leftover(name)
		switch {
		case !stays:
		case needsDir(path.Dir(name)):
			s.carried[name] = e
		case e.Kind != projectfiles.Directory && (isBelowFile(local, name) || isMissing(s.fileOf(name))):
			s.displaced = append(s.displaced, name)
		}
	}
}

// isBelowFile reports whether a tree has something other than a directory above a name.
func isBelowFile(files projectfiles.Files, name string) bool {
	for dir := path.Dir(name); dir != projectfiles.Top; dir = path.Dir(dir) {
		if e, exists := files[dir]; exists {
			return e.Kind != projectfiles.Directory
		}
	}
	return false
}

// leftover returns an entry of the last seed that the checkout lacks, and reports whether it has to stay.
func (s *succession) leftover(name string) (_ projectfiles.Entry, stays bool) {
	e := s.last.files[name]
	switch {
	case !e.IsTracked() && e.Origin != projectfiles.Untracked, s.isLeftOut(name):
		return asLeftover(name, e), true
	case e.Kind == projectfiles.Directory:
		// git tracks no empty directory. Any other stays if one of its entries does.
		return asLeftover(name, e), (e.Origin != projectfiles.Tracked || s.lacksPath) && !s.hadEntries[name]
	}

	isIgnoredNow := e.Group == "" && s.origins.ignores(s.fileOf(name)) // as after `git rm --cached`
	if !isIgnoredNow && s.wasDeleted(name) {
		return e, false
	}

	e.Origin = projectfiles.Untracked
	return asLeftover(name, e), true
}

// wasDeleted reports whether git has tracked a file of the last seed that the checkout lacks.
func (s *succession) wasDeleted(name string) bool {
	e, r := s.last.files[name], s.origins.repository
	if r == nil {
		return e.IsTracked()
	}

	// A stored seed of 0.5 has no origins, and a checkout without git has only assumed them.
	isCertain := s.last.files[projectfiles.Top].Origin == projectfiles.Tracked
	var since time.Time
	switch {
	case e.Origin == projectfiles.Untracked: // it may have been committed
		since = s.last.created
	case isCertain && !s.lacksPath: // a sparse checkout lacks whole paths
		return true
	}
	return r.deletedSince(since)[r.nameOf(s.fileOf(name))]
}

// asLeftover returns an entry with the marks that it has when it is carried.
func asLeftover(name string, e projectfiles.Entry) projectfiles.Entry {
	marks := projectfiles.Marks{Origin: e.Origin, Group: e.Group, Carried: true}
	if e.Origin == "" {
		marks.Origin = projectfiles.Untracked
	}
	if e.NeverAdded { // a stored seed of 0.5 lacks the pattern
		marks.Origin, marks.Group = projectfiles.Ignored, path.Dir(name)+"/*"
	}
	if e.NeverAdded && e.Kind == projectfiles.Directory {
		marks.Group = path.Dir(name) + "/" + path.Base(name)
	}
	e.Marks = marks
	return e
}

// addLeftovers adds carried to the tree, without their content.
func (s *succession) addLeftovers() {
	groups := map[string]string{} // of the ignored directories
	for _, e := range s.entries {
		if marks := projectfiles.MarksOf(&e.Header); marks.Origin == projectfiles.Ignored && e.Typeflag == tar.TypeDir {
			groups[e.Name] = marks.Group
		}
	}
	kinds := map[projectfiles.Kind]byte{
		projectfiles.Directory: tar.TypeDir, projectfiles.File: tar.TypeReg, projectfiles.Link: tar.TypeSymlink,
	}
	for _, name := range s.carried.Names() {
		e := s.carried[name]
		if group := groups[path.Dir(name)]; group != "" && e.Origin == projectfiles.Ignored {
			e.Group = group
		}
		if e.Origin == projectfiles.Ignored {
			groups[name] = e.Group
		}
		h := tar.Header{Typeflag: kinds[e.Kind], Name: name, Mode: int64(e.Mode), Size: e.Size}
		projectfiles.Mark(&h, e.Marks)
		s.entries = append(s.entries, entry{Header: h, hash: e.Hash, isCarried: true})
		s.size += e.Size
	}
}

// drop takes leftovers out of the tree again, with the directories that are left empty.
func (s *succession) drop(isDropped func(name string) bool) {
	isNeeded, isEmptied := map[string]bool{}, map[string]bool{}
	for i, e := range slices.Backward(s.entries) {
		isDispensable := e.isCarried && !projectfiles.MarksOf(&e.Header).Mounted && !isNeeded[e.Name]
		if isDispensable && (isEmptied[e.Name] || isDropped(e.Name)) {
			isEmptied[path.Dir(e.Name)] = true
			s.size -= e.Size
			s.entries[i].Name = ""
		} else {
			isNeeded[path.Dir(e.Name)] = true
		}
	}
	s.entries = slices.DeleteFunc(s.entries, func(e entry) bool { return e.Name == "" })
}

// trim drops the leftovers in removed, which is sorted, and those that never have reached the volume or are too large.
// It returns the seed's terms.
func (s *succession) trim(removed []string) projectfiles.Terms {
	neverArrived := func(name string) bool { return s.holder != nil && s.have.Sent[name].Kind == "" && s.hasArrived() }
	isDropped := func(name string) bool {
		_, isRemoved := slices.BinarySearch(removed, name)
		return isRemoved || neverArrived(name)
	}
	if len(removed) > 0 || slices.ContainsFunc(s.carried.Names(), neverArrived) {
		s.drop(isDropped)
	}
	if s.size > projectfiles.MaxSize || len(s.entries) > projectfiles.MaxEntries {
		s.drop(func(string) bool { return true })
	}
	terms := projectfiles.Terms{TrackedOnly: s.origins.trackedOnly, Removed: s.removedList(removed)}
	s.setTerms(terms)
	terms.Incomplete = len(s.strays()) > 0
	return terms
}

// hasArrived reports whether the last seed has been merged into the volume.
func (s *succession) hasArrived() bool { return s.last.id != "" && s.have.Version == s.last.id }

// removedList returns Terms.Removed: the leftovers that this deploy removes, the files that git has taken over, and
// those of earlier deploys, unless they are in the volume again as untracked files.
func (s *succession) removedList(removed []string) string {
	var names []string
	for _, name := range removed[:min(len(removed), maxRemoved)] {
		names = append(names, projectfiles.ShortName(name))
	}

	inherited := strings.Fields(s.last.files[projectfiles.Top].Terms.Removed)
	isBack := s.sentAgain(inherited)
	inherited = slices.DeleteFunc(inherited, func(name string) bool { return isBack[name] })

	others := slices.Concat(s.takenOver(), inherited)
	room := max(0, maxInherited-len(names))
	return strings.Join(append(names, others[:min(len(others), room)]...), " ")
}

// sentAgain returns the untracked files that the volume has or gets, although a seed has the list inherited.
func (s *succession) sentAgain(inherited []string) projectfiles.ShortNames {
	if len(inherited) == 0 {
		return nil
	}

	s.setTerms(projectfiles.Terms{Removed: strings.Join(inherited, " ")})
	want := s.files()
	added := projectfiles.NewMerge(s.have, want).Changes().Added

	isBack := projectfiles.ShortNames{}
	for _, name := range slices.Concat(s.have.Sent.Names(), added) {
		e, isWanted := want[name]
		if !isWanted && s.hasArrived() { // otherwise, as after a restore, its removal is still to come
			e = s.have.Sent[name]
		}
		if !e.IsTracked() {
			isBack[projectfiles.ShortName(name)] = true
		}
	}
	return isBack
}

// takenOver returns the short names of the files that the last seed had as untracked, and that git has tracked since.
// An older snapshot still has them as untracked, so its restore would turn a deleted one into a leftover.
func (s *succession) takenOver() (names []string) {
	want := s.files()
	for _, name := range s.last.files.Names() {
		if sent := s.last.files[name]; sent.IsTracked() || sent.Kind == projectfiles.Directory {
			continue
		}

		e, isWanted := want[name]
		isCommitted := isWanted && e.IsTracked()
		if !isWanted {
			_, stays := s.leftover(name)
			isCommitted = !stays
		}
		if isCommitted {
			names = append(names, projectfiles.ShortName(name))
		}
	}
	return names
}

// strays returns the untracked files that the volume has, and that the seed lacks without meaning to remove them.
func (s *succession) strays() (names []string) {
	want := s.files()
	merge := projectfiles.NewMerge(s.have, want)
	removed := projectfiles.ParseShortNames(want[projectfiles.Top].Terms.Removed)
	for _, name := range s.have.Sent.Names() {
		e := s.have.Sent[name]
		isAbsent := e.Kind != projectfiles.Directory && want[name].Kind == "" && !e.IsTracked()
		wasLeftOut := s.last.files[name].Kind != "" && s.carried[name].Kind == ""
		if isAbsent && !wasLeftOut && !removed.Has(name) && !merge.Keeps(name) {
			names = append(names, name)
		}
	}
	return names
}

// setTerms marks the top of a seed. Its origin records whether git was there to tell the origins of the other entries.
func (t *tree) setTerms(terms projectfiles.Terms) {
	marks := projectfiles.Marks{Origin: projectfiles.Tracked, Terms: terms}
	if t.origins.repository == nil {
		marks.Origin = projectfiles.Untracked
	}
	projectfiles.Mark(&t.entries[0].Header, marks)
}

// fetchLeftovers gets the content of the leftovers from the last seed.
func (s *succession) fetchLeftovers(archives Archives) error {
	var names []string
	needsContent := func(e entry) bool { return e.isCarried && e.Typeflag != tar.TypeDir }
	for _, e := range s.entries {
		if needsContent(e) {
			names = append(names, e.Name)
		}
	}
	contents, err := archives.Read(s.last.id, names)
	if err != nil {
		return fmt.Errorf("%w: %w", errDeployedFiles, err)
	}
	for i := range s.entries {
		e := &s.entries[i]
		if !needsContent(*e) {
			continue
		}
		content := contents[e.Name]
		if hash, _ := projectfiles.Hash(bytes.NewReader(content)); hash != e.hash { // memory can always be read
			return fmt.Errorf("%w: %s has not arrived", errDeployedFiles, e.Name)
		}
		if e.Typeflag == tar.TypeSymlink {
			e.Linkname = string(content)
			continue
		}
		e.content = content
		e.isSecret = s.isSecret(s.fileOf(e.Name), content, e.Size)
	}
	return nil
}
