package swarm

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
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

func TestAnotherPassphraseIsRefused(t *testing.T) {
	key, err := backup.NewKey([]byte("old secret"))
	if err != nil {
		t.Fatal(err)
	}
	request, _ := key.Request()

	changes := make(chan struct{}, 2)
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.LevelHeader, strconv.Itoa(state.Level))

		var s api.BackupSetting
		json.NewDecoder(r.Body).Decode(&s)
		if r.Method == http.MethodPost && !s.CheckPassphrase {
			changes <- struct{}{}
		}
		json.NewEncoder(w).Encode(api.BackupOutcome{Former: backup.Sample(request), Unchanged: s.CheckPassphrase})
	}))
	defer leader.Close()

	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + leader.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()

	_, err = setStore(t.Context(), node, api.BackupSetting{}, []byte("new secret"))
	if err == nil || !strings.Contains(err.Error(), "backup --stop") || len(changes) > 0 {
		t.Errorf("another passphrase: %v after %d changes, want a refusal before any", err, len(changes))
	}

	_, err = setStore(t.Context(), node, api.BackupSetting{}, []byte("old secret"))
	if err != nil || len(changes) != 1 {
		t.Errorf("the same passphrase: %v after %d changes, want one change", err, len(changes))
	}
}
