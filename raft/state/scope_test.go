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
