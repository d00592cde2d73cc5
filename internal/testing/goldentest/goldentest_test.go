package goldentest

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

func TestSortVersions(t *testing.T) {
	list := []string{next, "0.2", "0.1"}
	if err := sortVersions(list); err != nil || !slices.Equal(list, []string{"0.1", "0.2", next}) {
		t.Errorf("the order is %v, %v", list, err)
	}
	if err := sortVersions([]string{"0.1", "nxet"}); err == nil {
		t.Error("a directory that is no release has a place in the order")
	}
}

func TestKeys(t *testing.T) {
	type Head struct{ ID string }
	type object struct {
		Head
		At      time.Time                          `json:"at,omitzero"`
		Ports   map[string][]*struct{ Number int } `json:"Ports"`
		Derived int                                `json:"-"`
	}
	got, want := Keys(reflect.TypeFor[*object]()), []string{"ID", "at", "Ports", "Ports.Number"}
	if !slices.Equal(got, want) {
		t.Errorf("the keys are %q, not %q", got, want)
	}
}
