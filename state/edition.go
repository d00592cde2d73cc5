package state

import (
	"fmt"
	"slices"

	"github.com/tidwall/btree"
)

// edition is the store's whole content at one index. It never changes once a View or the Store has it: a batch is
// applied to a copy, which replaces it or is discarded.
type edition struct {
	number uint64
	tables []*table // in the order of kinds
	claims *btree.Map[string, owner]
}

// owner is the object that owns a uniqueKey.
type owner struct {
	kind Kind
	key  string
}

func newEdition() *edition {
	e := &edition{tables: make([]*table, len(kinds)), claims: &btree.Map[string, owner]{}}
	for i, k := range kinds {
		switch k {
		case KindTask:
			e.tables[i] = newTable(taskNode, taskService)
		case KindService:
			e.tables[i] = newTable(serviceStack)
		default:
			e.tables[i] = newTable()
		}
	}
	return e
}

// next returns a copy that may change. number must be greater than that of any earlier edition. Not for concurrent use.
func (e *edition) next(number uint64) *edition {
	return &edition{number: number, tables: slices.Clone(e.tables), claims: e.claims.Copy()}
}

// table is for reading; nil for an unknown kind.
func (e *edition) table(k Kind) *table {
	if i := slices.Index(kinds, k); i >= 0 {
		return e.tables[i]
	}
	return nil
}

// change returns the table of a kind for changes, before the edition is published.
func (e *edition) change(k Kind) (*table, error) {
	i := slices.Index(kinds, k)
	if i < 0 {
		return nil, unknownKind(k)
	}
	if t := e.tables[i]; t.edition != e.number {
		e.tables[i] = t.copy(e.number)
	}
	return e.tables[i], nil
}

func (e *edition) get(k Kind, key string) Object {
	t := e.table(k)
	if t == nil {
		panic(fmt.Sprintf("state: no table for %q", k)) // kinds are constants of this package here
	}
	o, _ := t.get(key)
	return o
}
