package image

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/system"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

func TestReadSources(t *testing.T) {
	given := "3"
	b := &compose.Build{
		Args:     map[string]*string{"GIVEN": &given},
		Contexts: map[string]string{"assets": "/somewhere"},
	}
	for _, tt := range []struct {
		dockerfile string
		images     []string
		open       bool
	}{
		{"FROM scratch\nCOPY . /", nil, false},
		{"FROM docker.io/library/debian AS Base\nFROM base\nCOPY --from=0 / /", []string{"debian:latest"}, false},
		{"ARG V=1 GIVEN=2\nARG NAME=a:$V\nFROM $NAME\nFROM b:${GIVEN}", []string{"a:1", "b:3"}, false},
		{"FROM a:1\nCOPY --from=b:1 / /\nRUN --mount=from=c:1,target=/c true", []string{"a:1", "b:1", "c:1"}, false},
		{"FROM a:1\nCOPY --from=assets / /", []string{"a:1"}, false},
		{"FROM a:$UNSET", nil, true},
		{"FROM a:1\nADD https://example.org/latest.tar /", []string{"a:1"}, true},
		{"FROM a:1\nARG URL\nADD $URL /", []string{"a:1"}, true},
		{"FRMO a:1", nil, true},
	} {
		got := readSources([]byte(tt.dockerfile), b)
		if !slices.Equal(got.images, tt.images) || got.open != tt.open {
			t.Errorf("%q: %+v, want %v and open %t", tt.dockerfile, got, tt.images, tt.open)
		}
	}
}

func FuzzReadSources(f *testing.F) {
	f.Add("ARG V=1\nFROM a:$V AS b\nRUN --mount=from=c,target=/c true\nADD x /")
	f.Fuzz(func(t *testing.T, dockerfile string) {
		if got := readSources([]byte(dockerfile), &compose.Build{}); slices.Contains(got.images, "") {
			t.Errorf("an image has no name: %+v", got)
		}
	})
}

// TestInputs: a fresh checkout has the same inputs, and every change that a builder would notice has others.
func TestInputs(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	engine := system.Info{ID: builtinID, Architecture: "x86_64"}
	inputs := func(change func(b *compose.Build, page string)) string {
		b := &compose.Build{Tag: "app", Context: t.TempDir(), Inline: "FROM a:1\nCOPY . /"}
		page := filepath.Join(b.Context, "page")
		must(os.WriteFile(page, []byte("one"), 0o600))
		change(b, page)
		build, err := NewBuild(b, engine)
		must(err)
		described, err := build.Describe("shop")
		must(err)
		return described.Inputs
	}
	first := inputs(func(*compose.Build, string) {})
	if again := inputs(func(_ *compose.Build, page string) {
		must(os.Chtimes(page, time.Time{}, time.Unix(1, 0)))
	}); first == "" || again != first {
		t.Errorf("another checkout has %q, not %q", again, first)
	}
	engine = system.Info{Architecture: "amd64"}
	if again := inputs(func(*compose.Build, string) {}); again != first {
		t.Error("another kind of engine has other inputs")
	}
	for name, change := range map[string]func(b *compose.Build, page string){
		"contents":   func(_ *compose.Build, page string) { must(os.WriteFile(page, []byte("two"), 0o600)) },
		"name":       func(_ *compose.Build, page string) { must(os.Rename(page, page+"2")) },
		"mode":       func(_ *compose.Build, page string) { must(os.Chmod(page, 0o700)) },
		"Dockerfile": func(b *compose.Build, _ string) { b.Inline += "\nUSER 1" },
		"argument":   func(b *compose.Build, page string) { b.Args = map[string]*string{"A": &page} },
		"target":     func(b *compose.Build, _ string) { b.Target = "other" },
	} {
		if inputs(change) == first {
			t.Errorf("a change of the %s goes unnoticed", name)
		}
	}
	if got := inputs(func(b *compose.Build, _ string) { b.Pull = true }); got != "" {
		t.Errorf("a build that pulls has the inputs %s, and would be left out", got)
	}
}

// A build is recorded with what it has sent, so that undoing an edit during the upload leads to another build.
func TestSentInputs(t *testing.T) {
	for _, engine := range []system.Info{{ID: builtinID}, {}} {
		b := &compose.Build{
			Tag: "app", Context: t.TempDir(), Inline: "FROM a:1\nCOPY . /", Secrets: map[string][]byte{"key": {1}},
		}
		save := func(text string) {
			if err := os.WriteFile(filepath.Join(b.Context, "page"), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		describe := func() (*Build, string) {
			build, err := NewBuild(b, engine)
			if err != nil {
				t.Fatal(err)
			}
			described, err := build.Describe("shop")
			if err != nil {
				t.Fatal(err)
			}
			return build, described.Inputs
		}

		save("one")
		build, before := describe()
		save("two")
		if err := build.write(io.Discard, build.context); err != nil {
			t.Fatal(err)
		}
		if _, edited := describe(); build.SentInputs() != edited || edited == before {
			t.Errorf("engine %q: the sent inputs are %s, want %s, and not %s", engine.ID, build.SentInputs(), edited,
				before)
		}
	}
}
