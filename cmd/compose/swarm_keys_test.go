package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile/keyfiletest"
)

func TestSwarmKeysAreOnlySecrets(t *testing.T) {
	const isStore = "store is the file of an off-site store, and no task"
	for lines, want := range map[string]string{
		"env_file: store":                              isStore,
		"env_file: [{path: store, format: raw}]":       isStore,
		"label_file: store":                            isStore,
		"configs: [c]\nconfigs: {c: {file: store}}":    isStore,
		"configs: [c]\nconfigs: {c: {environment: T}}": "its content is a join token",
		"environment: [T]":                             "variable T is a join token",
		"build: {context: ., args: {A: $T}}":           "variable A is a join token",
		"secrets: [s]\nsecrets: {s: {file: store}}":    "<nil>",
		"secrets: [s]\nsecrets: {s: {environment: T}}": "<nil>",
	} {
		dir := t.TempDir()
		for name, text := range map[string]string{"store": keyfiletest.Store, "c.yml": webLines + lines} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		from := Source{Stack: "shop", Files: []string{filepath.Join(dir, "c.yml")}}
		from.Env = []string{"T=" + keyfiletest.JoinToken}
		_, err := Load(t.Context(), from)
		got := fmt.Sprint(err)
		if !strings.Contains(got, want) || strings.Contains(got, keyfiletest.JoinToken) {
			t.Errorf("%q: got %s, want %q", lines, got, want)
		}
	}
}
