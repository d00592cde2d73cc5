package local

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestBootRefusals has what the real cron and systemd of scripts/test/dist.sh and scripts/vm/run.sh do not refuse.
func TestBootRefusals(t *testing.T) {
	const table = `[ "$1" = -l ] && printf mine || cat >"$0.new"`
	podman := fmt.Sprintf("unix:///run/user/%d/podman/podman.sock", os.Getuid())
	for name, c := range map[string]struct{ loginctl, crontab, unit, engine, wantErr, wantWhy, wantTable string }{
		"no lingering":        {loginctl: "exit 1", crontab: table, wantTable: "mine\n@reboot '"},
		"an unreadable table": {loginctl: "exit 1", crontab: `[ "$1" != -l ] && cat >"$0.new"`, wantErr: "linger"},
		"an engine that needs a login": {
			loginctl: "exit 1", crontab: table, engine: podman, wantTable: "mine\n@reboot '",
			wantWhy: "the engine at " + podman + " runs only while you are logged in",
		},
		"root's engine": {
			loginctl: "exit 1", crontab: table, engine: "unix:///run/docker.sock", wantTable: "mine\n@reboot '",
		},
		"a unit of the user": {crontab: table, unit: "[Unit]", wantErr: "not written by this command"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
			const sh = "#!/bin/sh\n"
			for file, text := range map[string]string{
				"systemctl": sh, "loginctl": sh + c.loginctl, "crontab": sh + c.crontab,
				plainUnit: c.unit, "lock": "{}",
				"node.json": fmt.Sprintf(`{"LastEngine": %q}`, c.engine),
			} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			s := systemd{booted: true, user: true, path: filepath.Join(dir, plainUnit)}
			err := bootOn(t.Context(), []starter{s, cron{}}, dir)
			if (err == nil) != (c.wantErr == "") || (err != nil && !strings.Contains(err.Error(), c.wantErr)) {
				t.Errorf("error: %v, want %q", err, c.wantErr)
			}
			if why := s.whyNoEngineAtBoot(t.Context(), dir); why != c.wantWhy {
				t.Errorf("no engine at boot: %q, want %q", why, c.wantWhy)
			}
			got, _ := os.ReadFile(filepath.Join(dir, "crontab.new"))
			if !strings.HasPrefix(string(got), c.wantTable) || (c.wantTable == "" && got != nil) {
				t.Errorf("the new crontab: %q, want %q…", got, c.wantTable)
			}
			if unit, err := os.ReadFile(s.path); string(unit) != c.unit || err != nil {
				t.Errorf("the unit: %q, %v", unit, err)
			}
		})
	}
}

func TestUnitInSharedHome(t *testing.T) {
	const labelled = "meshswarm-node1.service"
	node := t.TempDir()
	writeFile(t, filepath.Join(node, "lock"), "{}")
	unitFor := func(dir string) string { return systemd{path: plainUnit}.text([]string{"up", "--data-dir", dir}) }
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"a new node":                  {nil, labelled},
		"an older node":               {map[string]string{plainUnit: unitFor(node)}, plainUnit},
		"a node on another's disk":    {map[string]string{plainUnit: unitFor(t.TempDir())}, labelled},
		"the package's unit":          {map[string]string{"default.target.wants/" + plainUnit: ""}, plainUnit},
		"its own beside an older one": {map[string]string{plainUnit: unitFor(node), labelled: ""}, labelled},
	} {
		dir := t.TempDir()
		for file, text := range c.files {
			writeFile(t, filepath.Join(dir, file), text)
		}
		s := systemd{user: true, path: filepath.Join(dir, plainUnit), label: "node1"}
		if got := s.withOwnUnit().name(); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestCronMayRun(t *testing.T) {
	for _, c := range []struct {
		processes map[string]string
		want      bool
	}{
		{map[string]string{"1": "init", "7": "cron"}, true},
		{map[string]string{"1": "init", "7": "crond"}, true},
		{map[string]string{"1": "init", "7": "crontab", "8": "sshd"}, false},
		{map[string]string{"7": "sh"}, true}, // hidepid
	} {
		proc := t.TempDir()
		for pid, name := range c.processes {
			writeFile(t, filepath.Join(proc, pid, "comm"), name+"\n")
		}
		if got := cronMayRun(t.Context(), systemd{}, proc); got != c.want {
			t.Errorf("%v: %t", c.processes, got)
		}
	}
}
