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

	"github.com/meshswarm/meshswarm/internal/checkout"
)

// A leftover is a file that an earlier deploy has sent although git did not track it, and that this checkout lacks. It
// may be an upload or the asset of an old build. Each seed carries the leftovers of the one before, so it has all that
// its volume needs, and a rollback to it brings them back.

// The limits of checkout.Terms.Removed: for one deploy, and for what it inherits.
const (
	maxRemoved   = 50_000
	maxInherited = 5000
)

// succession is a new seed, with what it has to know of the volume's past.
type succession struct {
	*tree
	source string
	last   version
	have   checkout.Contents
	// holder is the node that has reported have, or nil.
	holder *Node
	// carried has the entries of last that the seed takes over, each after its directory.
	carried checkout.Files
	// hadEntries has the directories that are not empty in last.
	hadEntries map[string]bool
	// deleted has the untracked files that git has tracked since, and then deleted.
	deleted map[string]bool
}

// findLeftovers fills in carried.
func (s *succession) findLeftovers() {
	s.carried, s.hadEntries = checkout.Files{}, map[string]bool{}
	for name := range s.last.files {
		s.hadEntries[path.Dir(name)] = true
	}
	local := s.files()
	var needsDir func(dir string) bool
	needsDir = func(dir string) bool {
		if dir != checkout.Top && s.isHidden(dir) {
			return false
		}
		if e, exists := local[dir]; exists || dir == checkout.Top {
			return e.Kind == checkout.Directory || dir == checkout.Top
		}
		if s.carried[dir].Kind == "" && needsDir(path.Dir(dir)) {
			s.carried[dir] = asLeftover(dir, s.last.files[dir])
		}
		return s.carried[dir].Kind != ""
	}
	for _, name := range s.last.files.Names() {
		if _, exists := local[name]; exists {
			continue
		}
		if e, isLeftover := s.leftover(name); isLeftover && needsDir(path.Dir(name)) {
			s.carried[name] = e
		}
	}
}

// leftover returns an entry of the last seed that the checkout lacks, and reports whether it has to stay.
func (s *succession) leftover(name string) (_ checkout.Entry, stays bool) {
	e := s.last.files[name]
	file := filepath.Join(s.source, filepath.FromSlash(name))
	switch {
	case !e.IsTracked() && e.Origin != checkout.Untracked, s.isLeftOut(name):
		return asLeftover(name, e), true
	case e.Kind == checkout.Directory:
		// git tracks no empty directory. Any other stays if one of its entries does.
		return asLeftover(name, e), e.Origin != checkout.Tracked && !s.hadEntries[name]
	case e.Group == "" && s.origins.repository != nil && s.isIgnoredNow(file):
		e.Origin = checkout.Untracked // as after `git rm --cached`
		return asLeftover(name, e), true
	case e.Origin == checkout.Tracked, e.Origin == "" && s.origins.repository == nil:
		return e, false
	}
	// A stored seed of 0.5 does not say whether git tracked the file, and an untracked one may have been committed.
	return asLeftover(name, e), !s.wasDeleted(file, e.Origin)
}

func (s *succession) isIgnoredNow(file string) bool {
	rules, ignored := ignoreRulesAbove(topOf(s.origins.repository.dir), filepath.Dir(file))
	return ignored || rules.with(filepath.Dir(file)).ignores(file, 0)
}

// wasDeleted reports whether git knows that a file was deleted after it was sent.
func (s *succession) wasDeleted(file string, origin checkout.Origin) bool {
	r := s.origins.repository
	if r == nil {
		return false
	}
	if s.deleted == nil {
		since := s.last.created
		if origin == "" {
			since = time.Time{}
		}
		s.deleted = r.deletedSince(since)
	}
	return s.deleted[r.nameOf(file)]
}

// asLeftover returns an entry with the marks that it has when it is carried.
func asLeftover(name string, e checkout.Entry) checkout.Entry {
	marks := checkout.Marks{Origin: e.Origin, Group: e.Group, Carried: true}
	if e.Origin == "" {
		marks.Origin = checkout.Untracked
	}
	if e.NeverAdded { // a stored seed of 0.5 lacks the pattern
		marks.Origin, marks.Group = checkout.Ignored, path.Dir(name)+"/*"
	}
	if e.NeverAdded && e.Kind == checkout.Directory {
		marks.Group = path.Dir(name) + "/" + path.Base(name)
	}
	e.Marks = marks
	return e
}

// addLeftovers adds carried to the tree, without their content.
func (s *succession) addLeftovers() {
	groups := map[string]string{} // of the ignored directories
	for _, e := range s.entries {
		if marks := checkout.MarksOf(&e.Header); marks.Origin == checkout.Ignored && e.Typeflag == tar.TypeDir {
			groups[e.Name] = marks.Group
		}
	}
	kinds := map[checkout.Kind]byte{
		checkout.Directory: tar.TypeDir, checkout.File: tar.TypeReg, checkout.Link: tar.TypeSymlink,
	}
	for _, name := range s.carried.Names() {
		e := s.carried[name]
		if group := groups[path.Dir(name)]; group != "" && e.Origin == checkout.Ignored {
			e.Group = group
		}
		if e.Origin == checkout.Ignored {
			groups[name] = e.Group
		}
		h := tar.Header{Typeflag: kinds[e.Kind], Name: name, Mode: int64(e.Mode), Size: e.Size}
		checkout.Mark(&h, e.Marks)
		s.entries = append(s.entries, entry{Header: h, hash: e.Hash, isCarried: true})
		s.size += e.Size
	}
}

// drop takes leftovers out of the tree again, with the directories that are left empty.
func (s *succession) drop(isDropped func(name string) bool) {
	isNeeded, isEmptied := map[string]bool{}, map[string]bool{}
	for i, e := range slices.Backward(s.entries) {
		isDispensable := e.isCarried && !checkout.MarksOf(&e.Header).Mounted && !isNeeded[e.Name]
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

// trim drops the leftovers that are to be removed, that never have reached the volume, or that are too large. It
// returns the seed's terms.
func (s *succession) trim(removes bool) checkout.Terms {
	var removed []string
	if removes {
		removed = checkout.NewMerge(s.have, s.files()).Changes().Leftovers
	}
	neverArrived := func(name string) bool { return s.holder != nil && s.have.Sent[name].Kind == "" && s.hasArrived() }
	isDropped := func(name string) bool {
		_, isRemoved := slices.BinarySearch(removed, name)
		return isRemoved || neverArrived(name)
	}
	if len(removed) > 0 || slices.ContainsFunc(s.carried.Names(), neverArrived) {
		s.drop(isDropped)
	}
	if s.size > checkout.MaxSize || len(s.entries) > checkout.MaxEntries {
		s.drop(func(string) bool { return true })
	}
	terms := checkout.Terms{TrackedOnly: s.origins.trackedOnly, Removed: s.removedList(removed)}
	s.setTerms(terms)
	terms.Incomplete = len(s.strays()) > 0
	return terms
}

// hasArrived reports whether the last seed has been merged into the volume.
func (s *succession) hasArrived() bool { return s.last.id != "" && s.have.Version == s.last.id }

// removedList returns Terms.Removed: the leftovers that this deploy removes, and those of earlier deploys, unless they
// are in the volume again.
func (s *succession) removedList(removed []string) string {
	var names []string
	for _, name := range removed[:min(len(removed), maxRemoved)] {
		names = append(names, checkout.ShortName(name))
	}
	isBack := map[string]bool{}
	inherited := strings.Fields(s.last.files[checkout.Top].Terms.Removed)
	if len(inherited) > 0 {
		s.setTerms(checkout.Terms{Removed: strings.Join(inherited, " ")})
		for _, name := range slices.Concat(s.have.Sent.Names(), checkout.NewMerge(s.have, s.files()).Changes().Added) {
			isBack[checkout.ShortName(name)] = true
		}
	}
	for _, name := range inherited {
		if !isBack[name] && len(names) < maxInherited {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

// strays returns the untracked files that the volume has, and that the seed lacks without meaning to remove them.
func (s *succession) strays() (names []string) {
	want := s.files()
	merge, removed := checkout.NewMerge(s.have, want), checkout.ParseShortNames(want[checkout.Top].Terms.Removed)
	for _, name := range s.have.Sent.Names() {
		e := s.have.Sent[name]
		isAbsent := e.Kind != checkout.Directory && want[name].Kind == "" && !e.IsTracked()
		wasLeftOut := s.last.files[name].Kind != "" && s.carried[name].Kind == ""
		if isAbsent && !wasLeftOut && !removed.Has(name) && !merge.Keeps(name) {
			names = append(names, name)
		}
	}
	return names
}

func (t *tree) setTerms(terms checkout.Terms) {
	checkout.Mark(&t.entries[0].Header, checkout.Marks{Origin: checkout.Tracked, Terms: terms})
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
		if hash, _ := checkout.Hash(bytes.NewReader(content)); hash != e.hash { // memory can always be read
			return fmt.Errorf("%w: %s has not arrived", errDeployedFiles, e.Name)
		}
		if e.Typeflag == tar.TypeSymlink {
			e.Linkname = string(content)
			continue
		}
		e.content = content
		e.isSecret = s.isSecret(filepath.Join(s.source, filepath.FromSlash(e.Name)), content, e.Size)
	}
	return nil
}
