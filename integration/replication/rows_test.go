package replication

import (
	"fmt"
	"slices"
	"testing"
)

// run is the rows that one start of PostgreSQL has added to the ledger. It may have none.
type run struct {
	Writer string
	Last   uint64
}

// rows is a ledger without a gap. Its last run is that of the present writer, and may grow.
type rows []run

func (r rows) last() uint64 { return r[len(r)-1].Last }

func (r rows) writerOf(row uint64) string {
	for _, run := range r {
		if row <= run.Last {
			return run.Writer
		}
	}
	return r[len(r)-1].Writer
}

// prefixOf returns how many rows r has of another ledger. It is an error unless those are a prefix of both, and only
// writers that the other does not know come after them.
func (r rows) prefixOf(other rows) (kept uint64, _ error) {
	var previous uint64
	for _, next := range r {
		first, isEmpty := previous+1, next.Last == previous
		previous = next.Last
		if isEmpty || !slices.ContainsFunc(other, func(o run) bool { return o.Writer == next.Writer }) {
			continue
		}
		if first != kept+1 || other.writerOf(first) != next.Writer || other.writerOf(next.Last) != next.Writer {
			return 0, fmt.Errorf("rows %d to %d of %v are no part of a prefix of %v", first, next.Last, r, other)
		}
		kept = next.Last
	}
	return kept, nil
}

// TestRows makes sure that the check can fail.
func TestRows(t *testing.T) {
	before := rows{{"a", 5}, {"b", 9}}
	for name, c := range map[string]struct {
		after rows
		kept  uint64
		ok    bool
	}{
		"all, and more":              {rows{{"a", 5}, {"b", 12}, {"c", 20}}, 12, true},
		"a prefix":                   {rows{{"a", 3}, {"c", 20}}, 3, true},
		"a recovery without writes":  {rows{{"a", 5}, {"b", 7}, {"", 7}}, 7, true},
		"an empty volume":            {rows{{"c", 20}}, 0, true},
		"rows that a failover lost":  {rows{{"a", 7}, {"c", 20}}, 0, false},
		"a writer that begins early": {rows{{"a", 3}, {"b", 9}}, 0, false},
		"an old writer that returns": {rows{{"a", 5}, {"c", 7}, {"b", 9}}, 0, false},
	} {
		if kept, err := c.after.prefixOf(before); kept != c.kept || (err == nil) != c.ok {
			t.Errorf("%s: %d rows, %v", name, kept, err)
		}
	}
}
