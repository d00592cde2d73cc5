package volumes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// These are the last steps of TestManual.

const lostSwarm = "Restore after everything is lost"

// wantExported fails the test unless the archive that `volume export` writes on a node has a note as its last.
func (m *manual) wantExported(t *testing.T, node int, want, args string) {
	t.Helper()
	got := m.RunCommands(t, node, "meshswarm volume export --quiet "+args+" | tar xO ./invoices/1042.pdf")
	if strings.TrimSpace(got) != want {
		t.Errorf("%s has %q, want %q", args, got, want)
	}
}

func (m *manual) checkRestores(t *testing.T) {
	m.wantExported(t, 1, "moved", "shop_pgdata-monday --node node2")
	m.wantExported(t, 1, "moved", "shop_pgdata --snapshot "+m.first)
	m.wantExported(t, 1, "first", "pgdata2")
	if out := m.On(t, 1, "volume", "inspect", "shop_pgdata-monday"); !strings.Contains(out, `namespace": "shop"`) {
		t.Errorf("the new volume lacks the label:\n%s", out)
	}
	list := m.On(t, 1, "volume", "snapshots", "shop_pgdata", "--format", "{{.ID}} {{.Where}}")
	if _, line, _ := strings.Cut(list, m.first); !strings.HasPrefix(line, " node3,node2 (spared)") {
		t.Errorf("%s should be spared, and on both nodes:\n%s", m.first, list)
	}
	for args, want := range map[string]string{
		"restore shop_pgdata":                                    "is in use",
		"restore shop_pgdata --outside outside.conf":             "is in use",
		"restore shop_pgdata --as pgdata2 --node node2":          "exists",
		"restore shop_pgdata --as other --snapshot 0123":         "has no snapshot 0123",
		"restore shop_pgdata --as ''":                            "--as needs a value",
		"restore shop_pgdata --in-place":                         "needs --snapshot",
		"restore shop_pgdata --in-place --snapshot 0123456789ab": "the volume is unchanged: there is no such snapshot",
		"snapshot pgdata2":                                       "has no copies",
		"snapshots pgdata2":                                      "has no snapshots",
		"snapshots pgdata2 --outside outside.conf":               "has no snapshots",
	} {
		if out := m.RunCommands(t, 1, "! meshswarm volume "+args); !strings.Contains(out, want) {
			t.Errorf("volume %s: want a failure with %q:\n%s", args, want, out)
		}
	}
}

// blogFiles are in a named and in a kept unnamed volume of a service that asks for no copies.
var blogFiles = []string{"/srv/uploads/picture", pgdata + "/draft"}

// backUpEverything deploys a second stack, and turns on the swarm's backup: at first without volumes.
func (m *manual) backUpEverything(t *testing.T) {
	shows, file := showing(t, m.Lab), m.block(t, "Choose what is backed up", 0)
	m.deploy(t, "blog", strings.ReplaceAll(file, "example/blog", "postgres:17\n    command: [sleep, 1d]\n"+
		"    stop_grace_period: 0s"))
	for _, name := range blogFiles {
		m.exec(t, "blog_app", "sh", "-c", "echo saved >"+name)
	}
	m.exec(t, "blog_thumbnails", "sh", "-c", "echo small >/srv/cache/picture")
	task := m.On(t, 1, "service", "ps", "--quiet", "blog_app")
	makeKey, setup, _ := strings.Cut(strings.TrimSpace(m.block(t, offSite, 1)), "\n")
	m.RunCommands(t, 1, makeKey+"\n"+setup+" --volumes=false")
	shows(": include volumes", "status")
	out := m.RunCommands(t, 1, setup)
	for _, want := range []string{"volume blog_uploads", "image postgres:17@", "versioning"} {
		if !strings.Contains(out, want) {
			t.Errorf("the repeated command lacks %q:\n%s", want, out)
		}
	}

	if out := m.On(t, 1, "backup", "--volumes"); !strings.Contains(out, "Not in the backup: volume blog_cache") {
		t.Errorf("the command does not name the volume that is left out:\n%s", out)
	}
	kept := m.RunCommands(t, 1, `meshswarm volume ls --quiet | grep '^blog_app.*unnamed'`)
	m.RunCommands(t, 1, "meshswarm volume snapshot blog_uploads\nmeshswarm volume snapshot "+kept)
	m.RunCommands(t, 1, "meshswarm volume export --outside outside.conf blog_uploads | tar xO ./picture | grep saved")
	m.RunCommands(t, 1, "! meshswarm volume snapshots --outside outside.conf blog_cache")
	if now := m.On(t, 1, "service", "ps", "--quiet", "blog_app"); now != task {
		t.Errorf("the backup has replaced task %s with %s", task, now)
	}
	m.On(t, 1, "backup", "--images")
	m.RunCommands(t, 1, `! { meshswarm status || true; } | grep "runs image"`)
	m.RunCommands(t, 1, setup) // its state backup has the new sets
}

func (m *manual) workerIsLeft(t *testing.T) {
	const heading, keeper = "Recover data from a surviving worker", 3
	m.Control(t, "kill", "node1", "node2")
	m.RunCommands(t, keeper, m.block(t, heading, 0)+m.block(t, heading, 1))
	m.wantExported(t, keeper, "last", "shop_pgdata")
	m.RunCommands(t, keeper, m.block(t, "Check the data", 0))
	m.wantExported(t, keeper, "last", "drill-data")
	m.On(t, keeper, "down")
}

// The drill is the recovery without its last command.
func (m *manual) swarmIsLost(t *testing.T) {
	const takeOver = "meshswarm swarm take-over\n"
	m.lose(t)
	lab.ExpectProblem(t, health.CodeVolumeCopy, "shop_pgdata") // the new swarm has no node for copies
	before := m.stored()
	restore, found := strings.CutSuffix(m.block(t, lostSwarm, 1), takeOver)
	if !found {
		t.Fatalf("the recovery does not end with %q", takeOver)
	}
	m.run(t, lostSwarm, 0)
	m.NodesAre(t, 1, "node1 Down ", "node2 Down ", "node3 Down ")

	// The command restores all else, but fails because a service waits for the volume that it has exempted.
	const restoreAll = "meshswarm volume restore --all"
	namesCache := "{ " + restoreAll + " || true; } 2>&1 | grep 'waits for blog_cache'"
	m.RunCommands(t, 1, strings.Replace(restore, restoreAll, namesCache, 1))
	m.wantNotes(t, "shop_db", "first moved restored last")
	for _, name := range blogFiles {
		if got := m.exec(t, "blog_app", "busybox", "cat", name); got != "saved" {
			t.Errorf("%s has %q", name, got)
		}
	}
	shows := showing(t, m.Lab)
	shows("cannot be copied to the off-site store", "status")
	shows("cannot write its off-site backup", "status")
	shows("→ meshswarm swarm take-over", "status")
	if after := m.stored(); after != before {
		t.Errorf("the drill has changed the store from\n%s\nto\n%s", before, after)
	}

	m.RunCommands(t, 1, takeOver)
	m.RunCommands(t, 1, "meshswarm volume rm --force blog_cache")
	m.exec(t, "blog_thumbnails", "sh", "-c", "[ ! -e /srv/cache/picture ]")
	m.note(t, "shop_db", "recovered")
	m.RunCommands(t, 1, "meshswarm volume snapshot shop_pgdata")
	shows("--outside FILE` lists those in the off-site store", "volume", "snapshots", "shop_pgdata")
	m.wantExported(t, 1, "recovered", "shop_pgdata --outside outside.conf")
	m.wantExported(t, 1, "moved", "shop_pgdata --outside outside.conf --snapshot "+m.first)
	if out := m.RunCommands(t, 1, "meshswarm restore --outside outside.conf --backup list"); out == "" {
		t.Error("no backups are listed")
	}
}

// lose removes the lab with all its data, and keeps only the user's two files.
func (m *manual) lose(t *testing.T) {
	t.Helper()
	kept := t.TempDir()
	m.RunCommands(t, 1, "mv outside.conf backup.key "+kept)
	m.Control(t, "down")
	lab.ExpectProblem(t, health.CodeNodeDown) // the recovered swarm still lists the lost nodes
	if err := errors.Join(os.RemoveAll(m.Dir), os.MkdirAll(filepath.Dir(m.Data(1)), 0o700)); err != nil {
		t.Fatal(err)
	}
	if out, err := lab.Command("sh", nil, "-c", `mv "$0"/* "$1"`, kept, m.Dir); err != nil {
		t.Fatal(out, err)
	}
}

// stored lists the objects in the bucket.
func (m *manual) stored() (list string) {
	_ = filepath.WalkDir(m.objects, func(path string, _ fs.DirEntry, err error) error {
		list += fmt.Sprintln(strings.TrimPrefix(path, m.objects), err)
		return nil
	})
	return list
}
