package project

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestNewKeysInBindMounts(t *testing.T) {
	dir := writeCheckout(t, "compose.yaml backups/ private/ ../link->shop")
	for name, c := range map[string]struct {
		mounts, file                   string
		isBackup, elsewhere, isRefused bool
	}{
		"in the project":          {mounts: "'.:/app'", file: "bob.access", isRefused: true},
		"through a link":          {mounts: "'.:/app:ro'", file: "../link/new/bob.access", isRefused: true},
		"beside the project":      {mounts: "'.:/app'", file: "../shop.access"},
		"beside the mount":        {mounts: "'./backups:/b'", file: "bob.access"},
		"covered":                 {mounts: "'.:/app', '/app/private'", file: "private/bob.access"},
		"on other nodes":          {mounts: "'.:/app'", file: "bob.access", elsewhere: true},
		"monitoring":              {mounts: "'/:/host:ro', '" + filepath.Dir(dir) + ":/home'", file: "bob.access"},
		"a backup in the project": {mounts: "'.:/app'", file: "state", isBackup: true, isRefused: true},
		"a backup for an upload":  {mounts: "'./backups:/b'", file: "backups/state", isBackup: true},
	} {
		stack, text := deploy{dir: dir, services: a(c.mounts), onNode: true, has: "/ " + filepath.Dir(dir)}.run(t, nil)
		if stack == nil {
			t.Fatalf("%s: %s", name, text)
		}

		files := []KeyFile{{Path: "-"}, {Path: filepath.Join(dir, c.file), IsBackup: c.isBackup}}
		err := refuseMounted([]swarm.Service{{Spec: stack.Services[0].Spec}}, files,
			func(*swarm.ServiceSpec) bool { return !c.elsewhere })
		if (err != nil) != c.isRefused || (err != nil && !strings.Contains(err.Error(), "service s_a mounts "+dir)) {
			t.Errorf("%s: got %v, want a refusal: %t", name, err, c.isRefused)
		}
	}
}

func TestKeysInAMountedRepository(t *testing.T) {
	dir := (&site{T: t}).newCheckout("+notes=" + storeFile)
	for mounts, want := range map[string]string{
		"'.:/app', '/app/p'":              "cover it with the mount `- /app/.git`",
		"'./.git:/g:ro'":                  "remove that mount",
		"'.:/app', '/app/p', '/app/.git'": "",
	} {
		_, got := deploy{dir: dir, services: a(mounts), onNode: true}.run(t, nil)
		if strings.Contains(got, "error: ") != (want != "") || !strings.Contains(got, want) {
			t.Errorf("%s: got\n%s\nwant %q", mounts, got, want)
		}
	}
}
