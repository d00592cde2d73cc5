package state

import (
	"slices"
	"testing"
)

func serviceIn(id, stack string) *Service {
	s := &Service{ID: id}
	s.Spec.Name = id
	s.Spec.Labels = map[string]string{LabelStack: stack}
	return s
}

func applyOne(t *testing.T, s *Store, action Action, o Object) {
	t.Helper()
	op := Op{Action: action, Object: o, Expected: o.Head().Modified}
	if err := s.Apply(s.Index()+1, Batch{Ops: []Op{op}}); err != nil {
		t.Fatal(err)
	}
}

func TestDerived(t *testing.T) {
	var services Derived[int]
	var calls int
	want := func(when string, s *Store, value, total int) {
		t.Helper()
		got := services.Get(s.View(), func(v View) int {
			calls++
			return len(v.Services())
		})
		if got != value || calls != total {
			t.Errorf("%s: %d after %d calls, want %d after %d", when, got, calls, value, total)
		}
	}

	first := New()
	want("at first", first, 0, 1)
	want("without a change", first, 0, 1)
	applyOne(t, first, Create, serviceIn("a", "shop"))
	want("after a change", first, 1, 2)

	second := New()
	applyOne(t, second, Create, &Node{ID: "n"})
	want("in another store at the same index", second, 0, 3)
}

func TestServicesByStack(t *testing.T) {
	s := New()
	for id, stack := range map[string]string{"a": "shop", "b": "blog", "c": "shop", "d": "shop", "e": "blog"} {
		applyOne(t, s, Create, serviceIn(id, stack))
	}
	moved := s.View().Service("b").Clone()
	moved.Spec.Labels[LabelStack] = "shop"
	applyOne(t, s, Update, moved)
	applyOne(t, s, Delete, s.View().Service("c"))

	for stack, want := range map[string][]string{"shop": {"a", "b", "d"}, "blog": {"e"}, "wiki": nil} {
		var got []string
		for _, service := range s.View().ServicesByStack(stack) {
			got = append(got, service.ID)
		}
		if !slices.Equal(got, want) {
			t.Errorf("ServicesByStack(%q) = %v, want %v", stack, got, want)
		}
	}
}
