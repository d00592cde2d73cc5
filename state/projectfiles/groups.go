package projectfiles

import (
	"path"

	"github.com/meshswarm/meshswarm/state/caches"
)

// Git ignores both what is built on the developer's machine, which has to arrive, and what the application writes
// there, which must not get mixed with the swarm's data. Only tasks tell the two apart: they write to the second kind.

// WrittenBeside returns a file that a task has written in the Marks.Group of an ignored entry, or "". A file in a cache
// counts only for the other entries of that cache.
func (m *Merge) WrittenBeside(name string, e Entry) string {
	if e.Origin != Ignored {
		return ""
	}
	if file := m.written[area{group: e.Group}]; file != "" {
		return file
	}
	return m.written[areaOf(name, e.Group)]
}

// area is a cache in a group, or the rest of the group.
type area struct{ group, cache string }

// areaOf returns the area of a path in a group. Of nested caches, the outermost counts.
func areaOf(name, group string) area {
	a := area{group: group}
	for dir := path.Dir(name); dir != Top && dir != path.Dir(group); dir = path.Dir(dir) {
		if caches.IsCacheDir(dir) {
			a.cache = dir
		}
	}
	return a
}

// findWrites fills in written.
func (m *Merge) findWrites() {
	patterns := map[string]map[string]bool{} // the groups, by their directory
	for _, files := range []Files{m.want, m.have.Sent} {
		for _, e := range files {
			if e.Origin != Ignored {
				continue
			}
			dir := path.Dir(e.Group)
			if patterns[dir] == nil {
				patterns[dir] = map[string]bool{}
			}
			patterns[dir][e.Group] = true
		}
	}

	m.written = map[area]string{}
	for _, name := range m.have.Changed.Names() {
		if !m.have.Changed[name].hasContent() && !m.have.Sent[name].hasContent() {
			continue // an empty directory holds no data
		}
		for _, group := range m.groupsOf(name, patterns) {
			m.written[areaOf(name, group)] = name
		}
	}
}

// groupsOf returns the groups that a task's file belongs to.
func (m *Merge) groupsOf(name string, patterns map[string]map[string]bool) (ids []string) {
	child := ""
	known := m.known(name)
	for known.Kind == "" && name != Top {
		child, name = path.Base(name), path.Dir(name)
		known = m.known(name)
	}
	if known.Origin == Ignored {
		return []string{known.Group}
	}
	for id := range patterns[name] {
		if matches, _ := path.Match(path.Base(id), child); matches && child != "" { // git has matched the pattern
			ids = append(ids, id)
		}
	}
	return ids
}

// known returns an entry of the seed, or else what was sent.
func (m *Merge) known(name string) Entry {
	if e, isWanted := m.want[name]; isWanted {
		return e
	}
	return m.have.Sent[name]
}
