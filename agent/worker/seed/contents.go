package seed

import (
	"maps"
	"math"

	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// Contents describes a volume with this record, in which a Comparison has found changes. An entry that an interrupted
// update has written is no change, and neither is an offered file that a user has copied there.
func (r Record) Contents(found Files) projectfiles.Contents {
	c := projectfiles.Contents{Sent: Files{}, Changed: Files{}}
	maps.Copy(c.Sent, r.Files)
	for name, e := range found {
		c.Changed[name] = e
		for _, files := range r.seeds() {
			if e.Kind != "" && e.SameContent(files[name]) {
				c.Sent[name] = files[name]
				delete(c.Changed, name)
			}
		}
	}
	return c
}

// contents describes the volume in dir before the update. Only groups depend on a search for all changes.
func (m *merge) contents(dir string) (projectfiles.Contents, error) {
	found := Files{}
	if m.Changed && (m.Seed.HasGroups() || m.Record.Files.HasGroups()) {
		comparison := Comparison{Seeded: m.Record.Files, MountPoints: m.MountPoints, Limit: math.MaxInt, Found: found}
		if _, err := comparison.InDirectory(dir); err != nil {
			return projectfiles.Contents{}, err
		}
	}
	if m.Changed {
		m.findJournals(found)
	}

	for name, e := range found {
		if e.Kind == File && m.hasKnownSize(name, e.Size) {
			var err error
			if e, err = m.look(name); err != nil {
				return projectfiles.Contents{}, err
			}
			found[name] = e
		}
		// What the seed has, too, is not in its way. The record still shows an interrupted update what was edited.
		isWanted := e.Kind != "" && e.SameContent(m.Seed[name])
		if isWanted || (e.Kind == "" && !m.wasRemovedByTask(name)) {
			delete(found, name)
		}
	}
	c := m.Record.Contents(found)
	c.HoldsData = m.Changed
	return c, nil
}

// findJournals adds to found the journals of the files that the update would add, replace or remove.
func (m *merge) findJournals(found Files) {
	all := maps.Clone(m.Seed)
	maps.Copy(all, m.Record.Files)
	for name, e := range all {
		if e.Kind != File || m.Record.Files[name].SameContent(m.Seed[name]) {
			continue
		}

		for _, journal := range projectfiles.Journals(name) {
			there, _ := m.look(journal) // the name may be too long for a file
			if there.Kind == File && m.Record.Files[journal].Kind == "" {
				found[journal] = there
			}
		}
	}
}
