package releasedtest

import (
	"fmt"
	"os"
	"strings"
	"testing"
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

func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	first := map[string]string{"--all": "no value", "--name": "string", "--size": "uint"}
	t.Setenv("UPDATE_RELEASED", "v1")
	Check(t, "flags", first, nil)
	Check(t, "routes", map[string]string{"GET /": ""}, nil)
	text, err := os.ReadFile("testdata/released/v1/flags")
	if string(text) != "--all\tno value\n--name\tstring\n--size\tuint\n" {
		t.Errorf("recorded %q, %v", text, err)
	}
	if text, err := os.ReadFile("testdata/released/v1/routes"); string(text) != "GET /\n" {
		t.Errorf("recorded %q, %v", text, err)
	}
	if err := os.Mkdir("testdata/released/v2", 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("UPDATE_RELEASED", "v2")
	refused := &recorder{TB: t}
	Check(refused, "flags", first, nil)
	if _, err := os.Stat("testdata/released/v2/flags"); err == nil || len(refused.errors) != 1 {
		t.Errorf("a version that is there was written: %v, %q", err, refused.errors)
	}

	t.Setenv("UPDATE_RELEASED", "")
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
			[]string{"--size was released in v1 as [uint] and is gone"},
		},
		{
			"changed", map[string]string{"--all": "no value", "--name": "uint", "--size": "uint"}, longer,
			[]string{"--name was released in v1 as [string] and is there as [uint] now"},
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
