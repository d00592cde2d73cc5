package binds

import (
	"errors"
	"os"
	"testing"
)

func TestDeclared(t *testing.T) {
	for name, c := range map[string]struct {
		labels map[string]string
		want   bool
	}{
		"no task":               {nil, true},
		"the service's":         {map[string]string{Label: Record([]string{"/a,b", "/data/"})}, true},
		"the node's":            {map[string]string{Label: Record([]string{"/data/below"})}, false},
		"a service without any": {map[string]string{Label: Record(nil)}, false},
		"a damaged record":      {map[string]string{Label: "/data"}, false},
	} {
		if got := Declared(c.labels, "/data"); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestAnyClosed(t *testing.T) {
	for name, c := range map[string]struct {
		dirs, file os.FileMode
		source     string
		use        Use
		want       bool
	}{
		"readable":                  {dirs: 0o755, file: 0o644},
		"not writable":              {dirs: 0o755, file: 0o644, use: Use{Writes: true}, want: true},
		"writable":                  {dirs: 0o777, file: 0o666, use: Use{Writes: true}},
		"a private directory":       {dirs: 0o700, file: 0o644, want: true},
		"a private file inside":     {dirs: 0o755, file: 0o600, want: true},
		"a private file":            {dirs: 0o755, file: 0o600, source: "/sub/file", want: true},
		"a readable file":           {dirs: 0o755, file: 0o644, source: "/sub/file"},
		"a link to a private file":  {dirs: 0o755, file: 0o600, source: "/links"},
		"open to the user's group":  {dirs: 0o770, file: 0o660, use: Use{Writes: true, RootGroup: true}},
		"open to another group":     {dirs: 0o770, file: 0o660, use: Use{Writes: true}, want: true},
		"a source that is not here": {dirs: 0o700, file: 0o600, source: "/missing"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			err := errors.Join(os.Mkdir(dir+"/sub", 0o700), os.Mkdir(dir+"/links", 0o700),
				os.WriteFile(dir+"/sub/file", nil, 0o600), os.Symlink("../sub", dir+"/links/link"),
				os.Chmod(dir, c.dirs), os.Chmod(dir+"/sub", c.dirs), os.Chmod(dir+"/links", c.dirs),
				os.Chmod(dir+"/sub/file", c.file))
			if err != nil {
				t.Fatal(err)
			}
			if got := c.use.AnyClosed(dir + c.source); got != c.want {
				t.Errorf("closed: %t", got)
			}
		})
	}
}
