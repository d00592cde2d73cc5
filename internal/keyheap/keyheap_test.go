package keyheap

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestLikeAMap: after any changes, the heap has the keys and priorities of a map with the same changes.
func TestLikeAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h, want, small := New[int](cmp.Less[int]), map[int]int{}, rapid.IntRange(0, 9)
		t.Repeat(map[string]func(*rapid.T){
			"set": func(t *rapid.T) {
				k, p := small.Draw(t, "key"), small.Draw(t, "priority")
				h.Set(k, p)
				want[k] = p
			},
			"lower": func(t *rapid.T) {
				k, p := small.Draw(t, "key"), small.Draw(t, "priority")
				h.Lower(k, p)
				if was, ok := want[k]; !ok || p < was {
					want[k] = p
				}
			},
			"remove": func(t *rapid.T) {
				k := small.Draw(t, "key")
				h.Remove(k)
				delete(want, k)
			},
			"take": func(t *rapid.T) {
				limit := small.Draw(t, "limit")
				due := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(k int) bool { return want[k] > limit })
				if got := slices.Sorted(slices.Values(h.Take(limit))); !slices.Equal(got, due) {
					t.Fatalf("took %v, not %v", got, due)
				}
				maps.DeleteFunc(want, func(_, p int) bool { return p <= limit })
			},
			"": func(t *rapid.T) {
				k, p, ok := h.Min()
				priorities := slices.Collect(maps.Values(want))
				if ok != (len(want) > 0) || (ok && (want[k] != p || p != slices.Min(priorities))) {
					t.Fatalf("the first of %v is %d with %d (%v)", want, k, p, ok)
				}
			},
		})
	})
}
