package access

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

// TestAuditLogIsBounded: a full file replaces the older one, and a line that was cut off costs only itself.
func TestAuditLogIsBounded(t *testing.T) {
	l := &AuditLog{Dir: t.TempDir()}
	path := filepath.Join(l.Dir, api.AuditFile)
	add := func(text []byte) {
		t.Helper()
		old, _ := os.ReadFile(path)
		if err := os.WriteFile(path, append(old, text...), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, who := range []string{"first", "second", "third", "fourth"} {
		if err := l.Append(Entry{Who: who, Object: "\x1b[2J" + strings.Repeat("ü", 1000)}); err != nil {
			t.Fatal(err)
		}
		if who == "third" {
			add([]byte(`{"Who":"cut`))
		} else if who != "fourth" {
			add(bytes.Repeat([]byte("x"), maxAuditFile-400))
		}
	}
	entries, err := l.Entries()
	var names []string
	for _, e := range entries {
		names = append(names, e.Who)
		if want := "?[2J" + strings.Repeat("ü", api.MaxAuditText-4); e.Object != want {
			t.Errorf("object %q", e.Object)
		}
	}
	if got := strings.Join(names, " "); err != nil || got != "second third fourth" {
		t.Errorf("entries of %s, %v", got, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v %v", info, err)
	}
}
