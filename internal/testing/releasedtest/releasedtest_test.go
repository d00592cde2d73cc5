package releasedtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// recorder is a testing.TB that only records errors.
type recorder struct {
	testing.TB
	errors []string
}

func (s *recorder) Helper() {}

func (s *recorder) Errorf(format string, args ...any) {
	s.errors = append(s.errors, fmt.Sprintf(format, args...))
}

func TestRecordedReleaseStays(t *testing.T) {
	for _, c := range []struct{ update, want string }{
		{Last().Dir(), "never change"},
		{"0.1", "only the last release"},
		{"99.0", "only the last release"},
	} {
		t.Chdir(t.TempDir())
		t.Setenv("UPDATE", c.update)
		path := filepath.Join(releasedDir, Last().Dir(), "flags")
		if err := os.CopyFS(".", fstest.MapFS{path: {Data: []byte("--all\n")}}); err != nil {
			t.Fatal(err)
		}

		r := &recorder{TB: t}
		Check(r, "flags", map[string]string{"--all": "", "--new": ""}, nil)
		if len(r.errors) != 1 || !strings.Contains(r.errors[0], c.want) {
			t.Errorf("UPDATE=%s: got the errors %q, want one with %q", c.update, r.errors, c.want)
		}
		if got, err := os.ReadFile(path); string(got) != "--all\n" {
			t.Errorf("UPDATE=%s: the list is now %q (%v), want it unchanged", c.update, got, err)
		}
	}
}

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	first := map[string]string{"--all": "no value", "--name": "string", "--size": "uint"}
	version := Last().Dir()
	t.Setenv("UPDATE", Last().Version)
	Check(t, "flags", first, nil)
	Check(t, "routes", map[string]string{"GET /": ""}, nil)
	lists := map[string]string{"flags": "--all\tno value\n--name\tstring\n--size\tuint\n", "routes": "GET /\n"}
	for list, want := range lists {
		if got, err := os.ReadFile(filepath.Join(releasedDir, version, list)); string(got) != want {
			t.Errorf("recorded the %s as %q (%v), want %q", list, got, err, want)
		}
	}

	t.Setenv("UPDATE", "1") // it must not excuse a loss
	longer := func(was, now string) bool { return strings.HasPrefix(now, was) }
	for _, c := range []struct {
		name  string
		today map[string]string
		kept  func(was, now string) bool
		want  []string
	}{
		{"the same", first, nil, nil},
		{"more", map[string]string{"--all": "no value", "--name": "string", "--new": "", "--size": "uint"}, nil, nil},
		{
			"gone", map[string]string{"--all": "no value", "--name": "string"}, nil,
			[]string{"--size was released in " + version + " as [uint] and is gone"},
		},
		{
			"changed", map[string]string{"--all": "no value", "--name": "uint", "--size": "uint"}, longer,
			[]string{"--name was released in " + version + " as [string] and is there as [uint] now"},
		},
		{"kept", map[string]string{"--all": "no value", "--name": "strings", "--size": "uint"}, longer, nil},
	} {
		s := &recorder{TB: t}
		Check(s, "flags", c.today, c.kept)
		if len(s.errors) != len(c.want) {
			t.Errorf("%s: %q, want %q", c.name, s.errors, c.want)
			continue
		}
		for i, want := range c.want {
			if !strings.HasPrefix(s.errors[i], want) {
				t.Errorf("%s: %q, want %q", c.name, s.errors[i], want)
			}
		}
	}
}
