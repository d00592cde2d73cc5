package projectfiles

import (
	"maps"
	"slices"
)

// Merge decides what a seed does to the files of a volume. The node acts on it, and the command shows it in its plan.
//
// An entry is added, replaced or removed unless a task has changed it. There are two exceptions: the ignored entries
// of a group in which tasks have written are left alone (groups.go), and untracked entries stay although a seed lacks
// them, unless that is on purpose.
type Merge struct {
	have Contents
	want Files
	// groups has those in which tasks have written.
	groups map[string]*group
	// removed and wasRemoved are Terms.Removed of the seed, and of the volume's last one.
	removed, wasRemoved ShortNames
}

// NewMerge compares a volume with a seed.
func NewMerge(have Contents, want Files) *Merge {
	m := &Merge{have: have, want: want}
	m.removed = ParseShortNames(want[Top].Terms.Removed)
	m.wasRemoved = ParseShortNames(have.Sent[Top].Terms.Removed)
	m.findGroups()
	return m
}

// Holds reports whether an entry of the seed must not be written, although no task may have changed it.
func (m *Merge) Holds(name string) bool {
	wanted, sent := m.want[name], m.have.Sent[name]
	isNew := sent.Kind == ""
	isRestored := isNew && m.wasRemoved.Has(name) && !m.removed.Has(name)
	switch {
	case isRestored, wanted.Mounted:
		return false
	case !m.want.HasOrigins(): // a stored seed of 0.5, or that of an image
		return m.have.HoldsData && wanted.NeverAdded && isNew
	}
	return m.isFrozen(name, wanted)
}

// Keeps reports whether an entry that an earlier deploy has sent stays, although the seed lacks it.
func (m *Merge) Keeps(name string) bool {
	sent := m.have.Sent[name]
	isOfOlderSeed := sent.Origin == ""
	switch {
	case sent.IsTracked(), m.want[name].Kind != "":
		return false
	case !m.want.HasOrigins():
		return m.have.HoldsData && (sent.Origin != Untracked || sent.Stray)
	case m.isFrozen(name, sent):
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

// Misses reports whether an entry that Holds is an edit of something that was sent, and is not just a part of a cache.
func (m *Merge) Misses(name string) bool {
	wanted, sent := m.want[name], m.have.Sent[name]
	isEdit := sent.Kind != "" && !sent.SameContent(wanted) && !wanted.Carried
	return isEdit && cacheAbove(name, wanted.Group) == ""
}

// Changes is the outcome of a merge. All lists are sorted, and have only files and links.
type Changes struct {
	Added, Replaced, Removed []string
	// Held differ in the seed, and are left alone because tasks have written in their group. Missed are the edits
	// among them, and Causes has a file that a task has written for each of their groups.
	Held, Missed, Causes []string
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
	for _, name := range c.Held {
		if !m.Misses(name) {
			continue
		}
		c.Missed = append(c.Missed, name)
		if g := m.groups[m.want[name].Group]; g != nil && !slices.Contains(c.Causes, g.cause) {
			c.Causes = append(c.Causes, g.cause)
		}
	}
	slices.Sort(c.Causes)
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
		if isChanged || m.isFrozen(name, sent) || m.isFrozen(name, wanted) {
			return nil
		}
		return &c.Leftovers
	case isSame && sent.Mode != wanted.Mode && !isChanged:
		return &c.Replaced
	case isSame, isChanged && found.SameContent(wanted):
		return nil
	case wanted.Kind != "" && m.Holds(name) && !(isChanged && m.Misses(name)):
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
