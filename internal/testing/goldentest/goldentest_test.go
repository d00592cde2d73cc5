package goldentest

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/fstest"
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

// TestUpdate: UPDATE=1 writes only the next release's file, and only while the encoding differs from the released one.
func TestUpdate(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("UPDATE", "1")
	const released = `{"a":1}`
	if err := os.CopyFS(root, fstest.MapFS{"0.1/object": {Data: []byte(released)}}); err != nil {
		t.Fatal(err)
	}
	type object struct {
		A int `json:"a"`
		B int `json:"b,omitzero"`
	}

	for _, c := range []struct {
		today    object
		wantNext string
	}{{object{A: 1, B: 2}, `{"a":1,"b":2}`}, {object{A: 1}, ""}} {
		CheckValue(t, "object", JSON[object](), c.today)

		for version, want := range map[string]string{"0.1": released, next: c.wantNext} {
			if got, err := os.ReadFile(filepath.Join(root, version, "object")); string(got) != want {
				t.Errorf("after an update with %+v, %s has %q (%v), want %q", c.today, version, got, err, want)
			}
		}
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
