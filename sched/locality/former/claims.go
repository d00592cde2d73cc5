package former

import "github.com/meshswarm/meshswarm/state"

// NoteUsedDuplicates updates Node.UsedDuplicates. edit returns the next version of a node.
func (m *Map) NoteUsedDuplicates(edit func(id string) *state.Node) { m.recordUsedDuplicates(edit) }
