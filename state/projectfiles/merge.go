package projectfiles

import (
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state/caches"
)

// Merge decides what a seed does to the files of a volume. The node acts on it, and the command shows it in its plan.
//
// An entry is added, replaced or removed unless a task has changed it. There are two exceptions: an ignored entry is
// neither added to nor removed from a group in which tasks have written (groups.go), and untracked entries stay
// although a seed lacks them, unless that is on purpose.
type Merge struct {
	have Contents
	want Files
	// written has a file for each area in which tasks have written.
	written map[area]string
	// removed and wasRemoved are Terms.Removed of the seed, and of the volume's last one.
	removed, wasRemoved ShortNames
}

// NewMerge compares a volume with a seed.
func NewMerge(have Contents, want Files) *Merge {
	m := &Merge{have: have, want: want}
	m.removed = ParseShortNames(want[Top].Terms.Removed)
	m.wasRemoved = ParseShortNames(have.Sent[Top].Terms.Removed)
	m.findWrites()
	return m
}

// Holds reports whether an entry of the seed must not be written, although no task may have changed it.
func (m *Merge) Holds(name string) bool {
	wanted, sent := m.want[name], m.have.Sent[name]
	isNew := sent.Kind == ""
	isRestored := isNew && m.wasRemoved.Has(name) && !m.removed.Has(name)
	switch {
	case m.hasJournal(name):
		return true
	case !isNew, isRestored, wanted.Mounted:
		return false
	case !m.want.HasOrigins(): // a stored seed of 0.5, or that of an image
		return m.have.HoldsData && wanted.NeverAdded
	}
	return m.WrittenBeside(name, wanted) != ""
}

// Keeps reports whether an entry that an earlier deploy has sent stays, although the seed lacks it.
func (m *Merge) Keeps(name string) bool {
	sent := m.have.Sent[name]
	isOfOlderSeed := sent.Origin == ""
	switch {
	case m.want[name].Kind != "":
		return false
	case m.hasJournal(name):
		return true
	case sent.IsTracked():
		return false
	case !m.want.HasOrigins():
		return m.have.HoldsData && (sent.Origin != Untracked || sent.Stray)
	case m.WrittenBeside(name, sent) != "":
		return true
	case m.removed.Has(name):
		return false
	}
	return sent.Stray || m.want[Top].Terms.Incomplete || (isOfOlderSeed && m.have.HoldsData)
}

// KeepsFiles reports whether Keeps is true for any file or link.
func (m *Merge) KeepsFiles() bool {
	return slices.ContainsFunc(m.have.Sent.Names(), func(name string) bool {
		return m.have.Sent[name].Kind != Directory && m.Keeps(name)
	})
}

// Yields reports whether it is no conflict if a task has changed an entry that differs in the seed, too. The task's
// version stays in any case.
func (m *Merge) Yields(name string) bool {
	e := m.known(name)
	return e.Carried || IsWrittenByPrograms(name, e.Origin)
}

// IsWrittenByPrograms reports whether a path is that of a log, a database or a cache, so that a change is no edit. A
// directory's name counts only for an ignored file, because source code has packages with such names.
func IsWrittenByPrograms(name string, origin Origin) bool {
	return caches.IsLog(name) || caches.MayBeDatabase(name) || (origin == Ignored && caches.IsInLogsOrCache(name))
}

// HasOnlySeedAndCaches reports whether a volume has got files, and all that tasks have changed is logs and caches.
func (c Contents) HasOnlySeedAndCaches() bool {
	for name, e := range c.Changed {
		isDerived := e.Kind == Directory || caches.IsLog(name) || caches.IsInLogsOrCache(name)
		if name == Top || !isDerived {
			return false
		}
	}
	return len(c.Sent) > 0
}

// Journals returns the files in which SQLite keeps the changes that it has not yet written to a database itself.
func Journals(name string) []string { return []string{name + "-wal", name + "-journal"} }

// hasJournal reports whether a task has changed a database through its journal. Another version would be corrupt.
func (m *Merge) hasJournal(name string) bool {
	return slices.ContainsFunc(Journals(name), func(journal string) bool {
		return m.have.Changed[journal].Size > 0 && m.have.Sent[journal].Kind == ""
	})
}

// Changes is the outcome of a merge. All lists are sorted, and have only files and links.
type Changes struct {
	Added, Replaced, Removed []string
	// Held differ in the seed, and are left alone as the user would expect: they are new in a group in which tasks have
	// written, or they yield to a task's version.
	Held []string
	// Conflicts differ in the seed, and are left alone because a task has changed them, too.
	Conflicts []string
	// Leftovers stay although the checkout lacks them, and no task has written them or in their group.
	Leftovers []string
}

// Changes predicts the outcome.
func (m *Merge) Changes() (c Changes) {
	all := Files{}
	maps.Copy(all, m.have.Sent)
	maps.Copy(all, m.want)
	for _, name := range all.Names() {
		if list := m.listOf(name, &c); list != nil {
			*list = append(*list, name)
		}
	}
	return c
}

// listOf returns the list in c that a path belongs in, or nil.
func (m *Merge) listOf(name string, c *Changes) *[]string {
	sent, wanted := m.have.Sent[name], m.want[name]
	found, isChanged := m.have.Changed[name]
	isSame := sent.SameContent(wanted)
	switch {
	case !sent.hasContent() && !wanted.hasContent():
		return nil
	case isSame && wanted.Carried, m.Keeps(name):
		isBesideData := m.WrittenBeside(name, sent) != "" || m.WrittenBeside(name, wanted) != ""
		if isChanged || isBesideData || m.hasJournal(name) {
			return nil
		}
		return &c.Leftovers
	case isSame && sent.Mode != wanted.Mode && !isChanged:
		return &c.Replaced
	case isSame, isChanged && found.SameContent(wanted):
		return nil
	case m.hasJournal(name):
		return &c.Conflicts
	case wanted.Kind != "" && m.Holds(name), isChanged && m.Yields(name):
		return &c.Held
	case isChanged:
		return &c.Conflicts
	case !wanted.hasContent():
		return &c.Removed
	case !sent.hasContent():
		return &c.Added
	}
	return &c.Replaced
}

// Compare returns the differences between two versions of a read-only path. A single file has the name Top.
func Compare(have, want Files) (c Changes) {
	c = NewMerge(Contents{Sent: have}, want).Changes()
	if want[Top].hasContent() && !have.SameContent(want) {
		c.Replaced = []string{Top}
	}
	return c
}
