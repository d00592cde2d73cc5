package state

import (
	"cmp"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// table holds the objects of one kind. Each object has a row: a number that it keeps until it is deleted. An update
// only changes the entry of the row; the entries for its key and its indexed fields stay, unless such a field changes.
//
// A copy costs nothing and shares the trees, which copy their nodes when they are about to change.
type table struct {
	edition uint64 // the edition that made this copy, and may change it until it is published
	keys    *btree.Map[string, uint64]
	rows    *btree.Map[uint64, Object]
	last    uint64 // the highest row that was ever assigned
	indexes []index
}

// index finds objects by a field that many of them share.
type index struct {
	field func(Object) string
	// rows are prefixed by some bits of the field's hash: small entries without a pointer. A reader has to compare the
	// field, because two values may have the same bits. The hash differs in each process, so nothing may depend on the
	// order of entries.
	rows *btree.Set[uint64]
}

// rowBits is how many bits of an index entry are the row: enough for 10^12 objects of a kind.
const rowBits = 40

var seed = maphash.MakeSeed()

func prefixOf(value string) uint64 { return maphash.String(seed, value) &^ (1<<rowBits - 1) }

func newTable(fields ...func(Object) string) *table {
	t := &table{keys: &btree.Map[string, uint64]{}, rows: &btree.Map[uint64, Object]{}}
	for _, f := range fields {
		t.indexes = append(t.indexes, index{f, &btree.Set[uint64]{}})
	}
	return t
}

// copy returns a table that can be changed without changing t. It must not run concurrently with a change of t, or
// another copy.
func (t *table) copy(edition uint64) *table {
	c := &table{
		edition: edition,
		keys:    t.keys.Copy(),
		rows:    t.rows.Copy(),
		last:    t.last,
		indexes: slices.Clone(t.indexes),
	}
	for i := range c.indexes {
		c.indexes[i].rows = c.indexes[i].rows.Copy()
	}
	return c
}

// get finds an object by key, and its row; nil and 0 if there is none.
func (t *table) get(key string) (Object, uint64) {
	row, ok := t.keys.Get(key)
	if !ok {
		return nil, 0
	}
	o, _ := t.rows.Get(row)
	return o, row
}

// insert adds an object with a new key.
func (t *table) insert(o Object) {
	t.last++
	t.keys.Set(o.Key(), t.last)
	t.rows.Set(t.last, o)
	for _, i := range t.indexes {
		i.rows.Insert(prefixOf(i.field(o)) | t.last)
	}
}

// replace puts the next version of an object into its row.
func (t *table) replace(row uint64, old, o Object) {
	t.rows.Set(row, o)
	for _, i := range t.indexes {
		was, is := i.field(old), i.field(o)
		if was != is {
			i.rows.Delete(prefixOf(was) | row)
			i.rows.Insert(prefixOf(is) | row)
		}
	}
}

// remove deletes the object of a row.
func (t *table) remove(row uint64, old Object) {
	t.keys.Delete(old.Key())
	t.rows.Delete(row)
	for _, i := range t.indexes {
		i.rows.Delete(prefixOf(i.field(old)) | row)
	}
}

// each yields the objects whose keys start with prefix, in order of keys.
func (t *table) each(prefix string) func(yield func(Object) bool) {
	return func(yield func(Object) bool) {
		t.keys.Ascend(prefix, func(key string, row uint64) bool {
			if !strings.HasPrefix(key, prefix) {
				return false
			}
			o, _ := t.rows.Get(row)
			return yield(o)
		})
	}
}

// find yields the objects whose field of an index has a value, in no order.
func (t *table) find(i index, value string) func(yield func(Object) bool) {
	return func(yield func(Object) bool) {
		prefix := prefixOf(value)
		i.rows.Ascend(prefix, func(entry uint64) bool {
			if entry&^(1<<rowBits-1) != prefix {
				return false
			}
			o, _ := t.rows.Get(entry - prefix)
			return i.field(o) != value || yield(o)
		})
	}
}

// The indexes of the tasks.
const (
	byNode = iota
	byService
)

// byStack is the index of the services.
const byStack = 0

func serviceStack(o Object) string { return o.(*Service).Spec.Labels[LabelStack] }

func taskNode(o Object) string    { return o.(*Task).NodeID }
func taskService(o Object) string { return o.(*Task).ServiceID }

func compareSlots(a, b *Task) int {
	return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.ID, b.ID))
}
func compareIDs(a, b *Task) int { return cmp.Compare(a.ID, b.ID) }
