package assign

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/meshswarm/meshswarm/sched/assign/assigntest"
	"github.com/meshswarm/meshswarm/state"
)

// TestPatch: whatever happens in the store, applying the difference to a node's assignments results in the new ones,
// also when the delta was encoded as JSON.
func TestPatch(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		w := newRandomStore(r)
		had := map[string]state.Assignments{}
		for range rapid.IntRange(1, 40).Draw(r, "steps") {
			w.step(r)
			x := assigntest.NewIndex(w.store.View())
			for _, n := range w.nodes {
				want := x.Assign(n)
				var d state.Delta
				var changed bool
				d.Set, d.Remove, changed = assigntest.Diff(had[n], want)
				data, err := json.Marshal(d)
				if err != nil {
					r.Fatal(err)
				}
				var travelled state.Delta
				if err := json.Unmarshal(data, &travelled); err != nil {
					r.Fatal(err)
				}
				for _, d := range []state.Delta{d, travelled, {Full: true, Set: want}} {
					if diff := diffAssignments(want, Patch(had[n], d)); diff != "" {
						r.Fatalf("patched assignments (-want +got):\n%s", diff)
					}
				}
				if same := diffAssignments(had[n], want) == ""; same == changed {
					r.Fatalf("changed is %v, the same is %v", changed, same)
				}
				had[n] = Patch(had[n], travelled)
			}
		}
	})
}

// diffAssignments describes the differences between assignments, except for statuses that nodes have reported.
func diffAssignments(want, got state.Assignments) string {
	want, got = assigntest.WithoutReports(want), assigntest.WithoutReports(got)
	if reflect.DeepEqual(want, got) { // many times faster
		return ""
	}
	return cmp.Diff(want, got, assigntest.Equate)
}
