package executor

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
)

func TestBindSource(t *testing.T) {
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	for _, dir := range []string{"users", "placeholder", "filled/x", "written"} {
		if err := os.MkdirAll(at(dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("nowhere", at("link")); err != nil {
		t.Fatal(err)
	}
	e := assemble(Config{Dir: at(".")})
	created := []state.DataPath{
		{Path: at("placeholder"), Unused: true}, {Path: at("filled"), Unused: true}, {Path: at("written")},
	}
	if err := durable.WriteJSON(at(directories.File), created); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]state.BindSource{
		"users":          state.SourcePresent,
		directories.File: state.SourcePresent,
		"filled":         state.SourcePresent,
		"written":        state.SourcePresent,
		"placeholder":    state.SourceDoubtful,
		"link":           state.SourceMissing,
		"none":           state.SourceMissing,
	} {
		if got, err := e.BindSource(t.Context(), at(name)); got != want || err != nil {
			t.Errorf("%s is %s (%v), want %s", name, got, err, want)
		}
	}
}
