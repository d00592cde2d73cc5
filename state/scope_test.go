package state

import "testing"

func TestScopeHasStack(t *testing.T) {
	scope := &Scope{Stacks: []string{"shop", "preview-*"}}
	for name, want := range map[string]bool{
		"shop": true, "shop_eu": false, "sho": false, "Shop": false,
		"preview-12": true, "preview": false, "old-preview-12": false, "": false,
	} {
		if got := scope.HasStack(name); got != want {
			t.Errorf("HasStack(%q) = %t, want %t", name, got, want)
		}
	}
	if (&Scope{Stacks: []string{"*"}}).HasStack("") {
		t.Error("the pattern * covers objects outside of stacks")
	}
	if (*Scope)(nil).HasStack("shop") {
		t.Error("a missing scope covers a stack")
	}
}

func TestViewWith(t *testing.T) {
	s := New()
	var ops []Op
	for _, name := range []string{"shop", "blog"} {
		service := &Service{ID: name + "-id"}
		service.Spec.Name = name
		task := &Task{ID: name + "-task", ServiceID: service.ID, NodeID: "node"}
		ops = append(ops, Op{Action: Create, Object: service}, Op{Action: Create, Object: task})
	}
	if err := s.Apply(7, Batch{Ops: ops}); err != nil {
		t.Fatal(err)
	}
	all := s.View()
	v := all.With([]Object{all.Service("shop-id"), all.Task("shop-task")})
	if v.Index() != 7 || v.ServiceByName("shop") != all.Service("shop-id") || len(v.TasksByNode("node")) != 1 {
		t.Errorf("the view at index %d has %v and %v", v.Index(), v.Services(), v.Tasks())
	}
	if v.ServiceByName("blog") != nil || len(v.ByIDPrefix(KindTask, "blog", 0)) != 0 {
		t.Error("the view has objects that it was not given")
	}
	if len(all.Services()) != 2 {
		t.Error("the original view has changed")
	}
}
