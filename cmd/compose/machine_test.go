package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// loadOn loads a Compose file in a directory outside the home directory, with other files beside it.
func loadOn(t *testing.T, m Machine, text string, files map[string]string, env ...string) (*Stack, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, content := range files {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return Load(t.Context(), Source{
		Files: []string{stdin}, Stdin: strings.NewReader(text), Stack: "shop", Env: env, Machine: m,
	})
}

var (
	mac     = Machine{System: "darwin", Home: "/home/me", Remote: true}
	windows = Machine{System: "windows", Home: `C:\Users\me`, Remote: true}
	linux   = Machine{System: "linux", Home: "/home/me", Remote: true}
)

func TestBindMountsOfALaptop(t *testing.T) {
	t.Setenv("HOME", "/home/me")
	const refused, noted = "is a path of this machine", "is not sent to the swarm"
	for _, c := range []struct {
		on           Machine
		volume, want string
	}{
		{mac, "./data:/data", refused},
		{mac, ".:/data", refused},
		{mac, "../../../elsewhere:/data", refused},
		{mac, "{type: bind, source: ../../../elsewhere, target: /data}", refused},
		{mac, "~/data:/data", refused},
		{mac, "/Users/other/data:/data", refused},
		{mac, "/Volumes/stick:/data", refused},
		{mac, "bound:/data", refused},
		{mac, "/home/meg:/data", ""},
		{mac, "/var/log:/data", ""},
		{windows, `C:\data:/data:ro`, refused},
		{windows, `c:/data:/data`, refused},
		{windows, `\\server\share:/data`, refused},
		{windows, `//c/Users/me:/data`, refused},
		{windows, `${PWD}/data:/data`, refused},
		{windows, `${HOME}/data:/data`, refused},
		{windows, "/etc/localtime:/data:ro", ""},
		{linux, "./data:/data", noted},
		{linux, "~/data:/data", noted},
		{linux, "/Users/other:/data", ""},
		{linux, "/var/log:/data", ""},
		{Machine{System: "linux", Home: "/home/me"}, "./data:/data", ""},
	} {
		t.Run(c.on.System+" "+c.volume, func(t *testing.T) {
			stack, err := loadOn(t, c.on, "services:\n  web:\n    image: web\n    volumes:\n      - "+c.volume+
				"\nvolumes:\n  bound: {driver: local, driver_opts: {type: none, o: bind, device: ./data}}\n", nil)
			if c.want == refused {
				if err == nil || !strings.Contains(err.Error(), refused) || strings.Contains(err.Error(), "\n") ||
					!strings.HasPrefix(err.Error(), "standard input:4: service web") {
					t.Fatalf("not one refusal with its place: %v", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(strings.Join(stack.Notes, "\n"), noted) != (c.want == noted) {
				t.Errorf("notes: %q", stack.Notes)
			}
			source := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Mounts[0].Source
			if filepath.IsAbs(c.volume) && !strings.HasPrefix(c.volume, source+":") {
				t.Errorf("the node's path has become %s", source)
			}
		})
	}
}

// Git on Windows checks all text files out with CRLF.
func TestLineEndsOfWindows(t *testing.T) {
	const text = "services:\n  web:\n    image: web:${TAG}\n    env_file: web.env\n    command:\n      - |\n" +
		"        one\n        two\n    configs: [inline]\nconfigs:\n  inline:\n    content: |\n      a\n      b\n"
	var stacks []*Stack
	for _, end := range []string{"\n", "\r\n"} {
		stack, err := loadOn(t, windows, strings.ReplaceAll(text, "\n", end),
			map[string]string{".env": "TAG=1" + end, "web.env": "A=b" + end + "C='d'" + end})
		if err != nil {
			t.Fatal(err)
		}
		stacks = append(stacks, stack)
	}
	if diff := cmp.Diff(stacks[0], stacks[1], cmp.AllowUnexported(Service{}, Inputs{})); diff != "" {
		t.Error(diff)
	}
}

func TestContentInTheFormOfWindows(t *testing.T) {
	for _, c := range []struct {
		on         Machine
		data, note string
	}{
		{linux, "#!/bin/sh\r\necho\r\n", "Linux cannot run"},
		{linux, "password\r\n", ""},
		{windows, "password\r\n", "CRLF"},
		{windows, "\xff\xfep\x00w\x00", "byte order mark"},
		{windows, "\x89PNG\r\n\x1a\n", ""},
		{windows, "#!/bin/sh\necho\n", ""},
	} {
		stack, err := loadOn(t, c.on, "services: {web: {image: web}}\nsecrets: {s: {file: f}}\nconfigs: {c: {file: f}}",
			map[string]string{"f": c.data})
		if err != nil {
			t.Fatal(err)
		}
		if string(stack.Secrets[0].Spec.Data) != c.data {
			t.Errorf("%q has become %q", c.data, stack.Secrets[0].Spec.Data)
		}
		notes := strings.Join(stack.Notes, "\n")
		if (c.note == "" && notes != "") || (c.note != "" && strings.Count(notes, c.note) != 2) {
			t.Errorf("%q on %s: %q", c.data, c.on.System, notes)
		}
	}
}

func TestCaseOfVariables(t *testing.T) {
	const text = "services:\n  web:\n    image: web\n    environment: [TAG, 'A=${TAG}', 'B=${b}']\n"
	for on, want := range map[Machine][]string{windows: {"A=1", "B=lower", "TAG=1"}, mac: {"A=", "B=lower", "TAG"}} {
		stack, err := loadOn(t, on, text, nil, "Tag=1", "B=upper", "b=lower")
		if err != nil {
			t.Fatal(err)
		}
		if got := stack.Services[0].Spec.TaskTemplate.ContainerSpec.Env; !slices.Equal(got, want) {
			t.Errorf("%s: %q, not %q", on.System, got, want)
		}
		if len(stack.Notes) != 1 || !strings.Contains(stack.Notes[0], "variable TAG") {
			t.Errorf("%s: notes %q", on.System, stack.Notes)
		}
	}
}
