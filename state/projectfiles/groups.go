package projectfiles

import (
	"path"
	"strings"
)

// Git ignores both what is built on the developer's machine, which has to arrive whole, and what the application writes
// there, which must not get mixed with the swarm's data. Only tasks tell the two apart: they write to the second kind.

// group is a Marks.Group in which tasks have written.
type group struct {
	// written has the directories in which they have, and caches those of them that are named like a cache.
	written, caches map[string]bool
	// cause is the first file that they have written outside a cache.
	cause string
	// isBuild is set if only those directories are left alone. Otherwise the whole group is.
	isBuild bool
}

// isFrozen reports whether an entry is left alone because of its group.
func (m *Merge) isFrozen(name string, e Entry) bool {
	g := m.groups[e.Group]
	if g == nil || e.Origin != Ignored {
		return false
	}
	return !g.isBuild || enclosing(g.written, name) != "" || enclosing(g.caches, name) != ""
}

// enclosing returns the one of some directories that is a path, or is nearest above it, or "".
func enclosing(dirs map[string]bool, name string) string {
	for ; !dirs[name]; name = path.Dir(name) {
		if name == Top {
			return ""
		}
	}
	return name
}

// findGroups finds the groups in which tasks have written.
func (m *Merge) findGroups() {
	m.groups = map[string]*group{}
	patterns := map[string]map[string]bool{} // the groups, by their directory
	sentDirs := map[string]bool{Top: true}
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
	for name, e := range m.have.Sent {
		if e.Kind != Directory {
			name = path.Dir(name)
		}
		for ; !sentDirs[name]; name = path.Dir(name) {
			sentDirs[name] = true
		}
	}
	for _, name := range m.have.Changed.Names() {
		if !m.have.Changed[name].hasContent() && !m.have.Sent[name].hasContent() {
			continue // an empty directory holds no data
		}
		for _, id := range m.groupsOf(name, patterns) {
			m.noteWrite(id, name, sentDirs)
		}
	}
	m.findBuilds()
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

// noteWrite records a task's file in a group. If the task has also created directories for it, the outermost counts.
func (m *Merge) noteWrite(id, name string, sentDirs map[string]bool) {
	g := m.groups[id]
	if g == nil {
		g = &group{written: map[string]bool{}, caches: map[string]bool{}}
		m.groups[id] = g
	}
	if cache := cacheAbove(name, id); cache != "" {
		g.caches[cache] = true
		return
	}
	dir := path.Dir(name)
	for !sentDirs[path.Dir(dir)] {
		dir = path.Dir(dir)
	}
	g.written[dir] = true
	if g.cause == "" {
		g.cause = name
	}
}

// cacheAbove returns the outermost directory of a group that is above a path and is named like a cache, or "".
func cacheAbove(name, id string) (cache string) {
	for dir := path.Dir(name); dir != Top && dir != path.Dir(id); dir = path.Dir(dir) {
		base := strings.TrimRight(strings.ToLower(path.Base(dir)), "_s")
		if strings.HasSuffix(base, "cache") || base == ".vite" {
			cache = dir
		}
	}
	return cache
}

// findBuilds marks the groups that are builds with a cache inside. In those, either tasks have only written to
// directories that are named like one, or the checkout has edited files in directories where no task has written.
//
// If the checkout has also replaced files in a directory where tasks have written, that directory is part of the
// build. The whole group is then left alone, because half of a build is worse than the old one.
func (m *Merge) findBuilds() {
	isEdited := map[string]bool{}                        // by group
	gains, loses := map[string]bool{}, map[string]bool{} // by written directory
	for name, wanted := range m.want {
		g, sent := m.groups[wanted.Group], m.have.Sent[name]
		if g == nil || wanted.Origin != Ignored || !wanted.hasContent() || enclosing(g.caches, name) != "" {
			continue
		}
		differs := !sent.SameContent(wanted)
		isEdit := differs && sent.Kind != ""
		if dir := enclosing(g.written, name); dir != "" {
			gains[dir] = gains[dir] || (differs && !wanted.Carried)
			loses[dir] = loses[dir] || isEdit || (wanted.Carried && !differs)
		} else if isEdit {
			isEdited[wanted.Group] = true
		}
	}
	for id, g := range m.groups {
		g.isBuild = len(g.written) == 0 || isEdited[id]
		for dir := range g.written {
			if gains[dir] && loses[dir] {
				g.isBuild = false
			}
		}
	}
}
