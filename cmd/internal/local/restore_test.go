package local

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodetest"
)

func TestRestoreSuggestsDetach(t *testing.T) {
	var out strings.Builder
	printRestored(&command.Program{Out: &out}, agent.Backup{}, "/data")
	if !strings.Contains(out.String(), "meshswarm up --data-dir /data --detach --advertise-addr ADDRESS\n") {
		t.Errorf("restore prints:\n%s", &out)
	}
}

func TestUpContinuesTheRecovery(t *testing.T) {
	for labels, want := range map[string]string{
		`{}`:                            "meshswarm -H s service create",
		`{"meshswarm.restored": "now"}`: "meshswarm -H s volume restore --all",
	} {
		dir := t.TempDir()
		answer := []byte(`{"Spec": {"Labels": ` + labels + `}}`)
		if err := os.Mkdir(filepath.Join(dir, "GET"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "GET", "swarm.json"), answer, 0o600); err != nil {
			t.Fatal(err)
		}
		socket := filepath.Join(dir, "s")
		node, err := nodetest.Start(socket, dir)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		const withoutTokens = false
		greetManager(t.Context(), &command.Program{Out: &out, Err: &out}, "unix://"+socket, "-H s ", withoutTokens)
		node.Stop()
		got := out.String()
		if !strings.Contains(got, want) || strings.Contains(got, "nginx") == strings.Contains(got, "take-over") {
			t.Errorf("with the labels %s, up prints:\n%s", labels, got)
		}
	}
}

func TestRestoreNamesMissingImages(t *testing.T) {
	ctx, file := t.Context(), "key=AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=\ndirectory="+t.TempDir()
	store, err := snapshot.ParseOffSite([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	warningsAfter := func(err error) string {
		t.Helper()
		all, listErr := store.Backups(ctx)
		if err != nil || listErr != nil {
			t.Fatal(err, listErr)
		}
		var out strings.Builder
		warnOfImages(ctx, &command.Program{Err: &out}, store, all[0])
		return out.String()
	}
	if got := warningsAfter(store.PutBackup(ctx, "swarm", time.Now(), []byte("state"))); got != "" {
		t.Errorf("a backup without images: %s", got)
	}
	images := []snapshot.Image{{ID: "sha256:1", Names: []string{"shop-app:2"}}}
	got := warningsAfter(store.PutBackupWithImages(ctx, "swarm", time.Now(), []byte("state"), images))
	if !strings.Contains(got, "lacks the image shop-app:2") {
		t.Errorf("a backup whose image has not arrived: %q", got)
	}
}

func TestRestoreSkipsOtherKeys(t *testing.T) {
	// A backup is a key and a swarm, and the oldest comes first. The restore has the key A.
	for _, c := range []struct{ name, backups, id, want, note string }{
		{"one key", "A1 A1", "", "state 1", ""},
		{"back to the old key", "A1 B1 A1", "", "state 2", "skipping 1 of 3 backups"},
		{"a newer key", "A1 B1", "", "state 0", "use the file with the newer key= line"},
		{"the list", "A1 B1", "list", "1000  ", "skipping 1 of 2 backups"},
		{"a named backup", "A1 B1", "2000", "backup 2000 is damaged, or belongs to a store file with another key", ""},
		{"two swarms", "A1 B1 A2", "", "several swarms", "skipping 1 of 3 backups"},
		{"a wrong key", "B1 C1", "", "opens none of the backups", "skipping 2 of 2 backups"},
	} {
		dir, path := t.TempDir(), filepath.Join(t.TempDir(), "outside.conf")
		file := func(key string) []byte {
			return []byte("key=" + key + strings.Repeat("A", 42) + "=\ndirectory=" + dir)
		}
		for i, b := range strings.Fields(c.backups) {
			store, err := snapshot.ParseOffSite(file(b[:1]))
			if err == nil {
				err = store.PutBackup(t.Context(), b[1:], time.Unix(int64(i+1), 0), fmt.Append(nil, "state ", i))
			}
			if err := errors.Join(err, os.WriteFile(path, file("A"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		var out, notes strings.Builder
		app := cli.App{Flags: []cli.Flag{&cli.StringFlag{Name: "outside"}}, Action: func(ctx *cli.Context) error {
			in, _, _, err := openBackup(ctx, &command.Program{Out: &out, Err: &notes}, path, c.id)
			if in != nil {
				_, err = io.Copy(&out, in)
			}
			return err
		}}
		if err := app.RunContext(t.Context(), []string{"restore", "--outside", path}); err != nil {
			out.WriteString(err.Error())
		}
		if !strings.Contains(out.String(), c.want) || strings.Count(out.String(), "\n") > 1 ||
			!strings.Contains(notes.String(), c.note) || (c.note == "") != (notes.Len() == 0) {
			t.Errorf("%s: %q, with the notes %q", c.name, &out, &notes)
		}
	}
}
