package migrate

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// writeTree creates files below a directory, by their relative paths.
func writeTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestEngineDir(t *testing.T) {
	const (
		gVisor = `{"Runtime":"builtin","Why":"kept from version 0.2"}`
		crun   = `{"Runtime":"/bin/crun","Why":"chosen with --oci-runtime"}`
		native = `{"Runtime":"native","Why":"the default"}`
	)
	type files = map[string]string
	for name, c := range map[string]struct{ before, want files }{
		"no engine":    {files{"node.json": `{"OCIRuntime":"native"}`}, files{}},
		"only volumes": {files{"engine/volumes/v": ""}, files{}},
		"of 0.2": {
			files{"engine/images/i": "", "engine/c/c": ""},
			files{"runtime.json": gVisor, "format.json": "{}"},
		},
		"of 0.2 with crun": {
			files{"engine/images/i": "", "engine/c/c": "", "node.json": `{"OCIRuntime":"/bin/crun"}`},
			files{"runtime.json": crun, "format.json": "{}"},
		},
		"converted by a later version": {
			files{"engine/images/i": "", "engine/format.json": `{"range":true}`},
			files{"runtime.json": gVisor, "format.json": `{"range":true}`},
		},
		"interrupted": {
			files{"engine/images/i": "", "engine/runtime.json": gVisor},
			files{"runtime.json": gVisor, "format.json": "{}"},
		},
		"of today": {
			files{"engine/runtime.json": native, "engine/format.json": `{"range":true}`},
			files{"runtime.json": native, "format.json": `{"range":true}`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writeTree(t, dir, c.before)

			for run := range 2 {
				if err := engineDir(dir); err != nil {
					t.Fatal(err)
				}

				got, engine := files{}, os.DirFS(filepath.Join(dir, "engine"))
				for _, name := range []string{"runtime.json", "format.json"} {
					if text, err := fs.ReadFile(engine, name); err == nil {
						got[name] = string(text)
					}
				}
				if diff := cmp.Diff(c.want, got); diff != "" {
					t.Errorf("after run %d (-want +got):\n%s", run+1, diff)
				}
			}
		})
	}
}
