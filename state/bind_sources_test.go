package state

import (
	"path"
	"slices"
	"testing"
)

func TestBesidePaths(t *testing.T) {
	for _, tt := range []struct {
		label string
		want  []string
		ok    bool
	}{
		{"", nil, true},
		{`["/a,b", "/srv/x/"]`, []string{"/a,b", "/srv/x"}, true},
		{"/a", nil, false},
		{`["conf"]`, nil, false},
		{`["/{{.Task.Slot}}"]`, nil, false},
	} {
		got, ok := BesidePaths(map[string]string{LabelBesidePaths: tt.label})
		if !slices.Equal(got, tt.want) || ok != tt.ok {
			t.Errorf("%s: %q, %t", tt.label, got, ok)
		}
	}
}

func FuzzBesidePaths(f *testing.F) {
	f.Add(`["/a/../b", "/"]`)
	f.Fuzz(func(t *testing.T, label string) {
		paths, _ := BesidePaths(map[string]string{LabelBesidePaths: label})
		for _, p := range paths {
			if !path.IsAbs(p) || p != path.Clean(p) {
				t.Errorf("%q has the path %q", label, p)
			}
		}
	})
}
