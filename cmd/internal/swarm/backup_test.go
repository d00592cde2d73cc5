package swarm

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/backup"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// A backup replaces an existing file, but never a link (/dev/stdout is one), a directory or a device.
func TestBackupReplacesOnlyFiles(t *testing.T) {
	dir := t.TempDir()
	file, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	for path, ok := range map[string]bool{file: true, filepath.Join(dir, "new"): true, link: false, dir: false,
		"/dev/null": false} {
		if err := checkReplaceable(path); (err == nil) != ok {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// TestLongKey: a key is cut where it always was, so that old backups open, and the command says so.
func TestLongKey(t *testing.T) {
	whole := strings.Repeat("k", command.MaxTypedKey)
	for _, tt := range []struct{ text, key, note string }{
		{"short\n", "short", ""}, {whole, whole, ""}, {whole + "\n", whole, ""},
		{whole + "more", whole, "only the first 4096 bytes"},
	} {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(tt.text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, from := range []string{path, "-"} {
			var said strings.Builder
			p := &command.Program{In: strings.NewReader(tt.text), Err: &said}
			key, err := Passphrase(t.Context(), p, from, false)
			if err != nil || string(key) != tt.key || (said.Len() > 0) != (tt.note != "") ||
				!strings.Contains(said.String(), tt.note) {
				t.Errorf("%d bytes from %s: %d count, %q, %v", len(tt.text), from, len(key), &said, err)
			}
		}
	}
}

func TestWarnOfNewPassphrase(t *testing.T) {
	key, err := backup.NewKey([]byte("old secret"))
	if err != nil {
		t.Fatal(err)
	}
	request, _ := key.Request()
	for _, c := range []struct {
		newKey           bool
		passphrase, want string
	}{
		{false, "old secret", ""},
		{false, "new secret", "WARNING: the passphrase has changed"},
		{true, "new secret", "WARNING: the key in o.conf and the passphrase have changed"},
	} {
		var said strings.Builder
		outcome := ownapi.BackupOutcome{KeyChanged: c.newKey, Former: backup.Sample(request)}
		warnOfNewKeys(&said, "o.conf", outcome, []byte(c.passphrase))
		got := said.String()
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") || strings.Contains(got, "secret") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
