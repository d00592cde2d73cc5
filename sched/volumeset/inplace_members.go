package volumeset

import (
	"cmp"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state"
)

// member is a volume or a path of one node that a set in place may have, with all its uses there.
type member struct {
	// name is what a set calls it. For a path, that is its state.PathVolume.
	name string
	path string
	uses []state.Use
}

// canBackUp reports whether a node can back up some data. Shared storage is not its own, and some volumes end with
// their task.
func canBackUp(u state.Use) bool { return u.Kind != state.DataShared && u.Kind != state.DataDropped }

// membersOf returns the volumes and paths of replicas on one node, in the order of their names.
func membersOf(replicas []*state.Replica) []*member {
	byName := map[string]*member{}
	for _, r := range replicas {
		for _, u := range r.Uses() {
			if !canBackUp(u) {
				continue
			}

			name := u.Volume
			if u.Path != "" {
				name = state.PathVolume(u.Path)
			}
			if byName[name] == nil {
				byName[name] = &member{name: name, path: u.Path}
			}
			byName[name].uses = append(byName[name].uses, u)
		}
	}

	return slices.SortedFunc(maps.Values(byName), func(a, b *member) int { return cmp.Compare(a.name, b.name) })
}

// isWritten reports whether a task can write to the member.
func (m *member) isWritten() bool {
	return slices.ContainsFunc(m.uses, func(u state.Use) bool { return !u.ReadOnly })
}

func (m *member) is(kind state.DataKind) bool {
	return slices.ContainsFunc(m.uses, func(u state.Use) bool { return u.Kind == kind })
}

// choice returns what the backup does with the member, and the use that decides that: the one that wants the most. A
// service that only reads the member cannot overrule writers that have all declined.
func (m *member) choice() (state.BackupChoice, state.Use) {
	byChoice := func(a, b state.Use) int { return cmp.Compare(a.Choice(), b.Choice()) }

	writers := slices.DeleteFunc(slices.Clone(m.uses), func(u state.Use) bool { return u.ReadOnly })
	if len(writers) > 0 {
		if u := slices.MinFunc(writers, byChoice); u.Choice() == state.BackupDeclined {
			return state.BackupDeclined, u
		}
	}

	u := slices.MinFunc(m.uses, byChoice)
	return u.Choice(), u
}
