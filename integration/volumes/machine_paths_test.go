package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// unknownImages takes the directory of a machine's disks. No image, target or file has a name that we know.
const unknownImages = `
services:
  ledger:
    image: acme/ledger:1
    volumes: ["%[1]s/ledger:/store"]
  vault:
    image: acme/vault:1
    volumes: ["%[1]s/vault:/keep"]
`

// Like real applications, both images begin a new database in an empty directory.
const (
	ledgerImage = `FROM ` + images.Databases + `
ENV PGDATA=/store/main PGHOST=/tmp PGUSER=postgres
STOPSIGNAL SIGINT
CMD ["sh", "-ec", "busybox chown postgres: /store; as='busybox start-stop-daemon -S -c postgres -p /none -x'; \
  [ -s $PGDATA/PG_VERSION ] || $as $(command -v initdb) -- --no-sync --no-locale; \
  exec $as $(command -v postgres) -- -k /tmp"]
`
	// The open connection keeps the commits in SQLite's WAL.
	vaultImage = `FROM ` + images.Databases + `
STOPSIGNAL SIGKILL
CMD ["sh", "-c", "{ echo 'pragma journal_mode=wal; create table if not exists notes (note text unique);'; \
  busybox sleep 1d; } | sqlite3 /keep/items"]
`
)

var unknownStores = []noteStore{
	postgresNotes("acme_ledger"),
	{
		service: "acme_vault",
		add:     `sqlite3 /keep/items "insert or ignore into notes values ('$0')"`,
		print:   `sqlite3 /keep/items 'select note from notes order by note'`,
	},
}

// pathsLab has a manager and two workers. They share this machine, so disks stands for those of the node with the data.
type pathsLab struct {
	everyKindLab
	disks string
}

// TestPathsOfUnknownImages keeps PostgreSQL and SQLite on paths of a machine, with default settings. It loses their
// disks, then their node, and then all nodes, and gets the rows back each time.
//
//test:tags own-engine
func TestPathsOfUnknownImages(t *testing.T) {
	skiptest.NotInCI(t)

	disks, err := os.MkdirTemp("/var/tmp", "meshswarm-disks") // nothing below /tmp is data
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(disks) })

	conf, objects := snapshottest.S3(t)
	l := pathsLab{everyKindLab{&manual{Lab: lab.NewOn(t, "", 3, 1), objects: objects}}, disks}
	l.DetectFailures(t)
	l.LoadArchive(t, lab.EngineHost(t), images.Databases)
	l.write(t, map[string]string{
		"outside.conf": filledIn(t, lab.Documented(t, "guides/backups")[offSite][0], conf),
		"image/ledger": ledgerImage, "image/vault": vaultImage,
	})
	l.RunCommands(t, 1, `meshswarm build -t acme/ledger:1 -f image/ledger image
		meshswarm build -t acme/vault:1 -f image/vault image`)
	l.RunDocumented(t, 1, offSite, 1)

	l.mountEmptyDisks(t)
	l.only(t, 2)
	l.deploy(t, "--wait acme", fmt.Sprintf(unknownImages, disks))
	l.only(t, 1, 2, 3)

	l.loseDisks(t)
	l.loseNode(t)
	l.loseSwarm(t)
}

// filledIn returns the guide's example of a store's file, with the values of another file where that has some.
func filledIn(t *testing.T, example, values string) (file string) {
	t.Helper()

	for line := range strings.Lines(example) {
		name, _, _ := strings.Cut(line, "=")
		for own := range strings.Lines(values) {
			if strings.HasPrefix(own, name+"=") {
				line = own
			}
		}
		file += line
	}

	if strings.Contains(file, "https://") {
		t.Fatalf("the file still names the example's server:\n%s", file)
	}
	return file
}

func (l pathsLab) paths() []string {
	return []string{filepath.Join(l.disks, "ledger"), filepath.Join(l.disks, "vault")}
}

// mountEmptyDisks puts a new, empty directory at each path, like the mount point of a disk that has failed.
func (l pathsLab) mountEmptyDisks(t *testing.T) {
	t.Helper()
	l.removeDisks(t)

	for _, path := range l.paths() {
		if err := os.Mkdir(path, 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

func (l pathsLab) removeDisks(t *testing.T) {
	t.Helper()

	for _, path := range l.paths() {
		lab.Eventually(t, time.Minute, path+" is gone", func() error { return os.RemoveAll(path) })
	}
}

// commit adds a row to each database, and waits until the store has it.
func (l pathsLab) commit(t *testing.T, note string) {
	t.Helper()

	for _, s := range unknownStores {
		l.exec(t, s.service, "sh", "-ec", s.add, note)
	}
	for _, path := range l.paths() {
		id := strings.TrimSpace(l.RunCommands(t, 1, "meshswarm volume snapshot "+path+" 2>/dev/null"))
		l.RunCommands(t, 1, "meshswarm volume snapshots --quiet --outside outside.conf | grep "+id)
	}
}

func (l pathsLab) wantRows(t *testing.T, want string) {
	t.Helper()

	for _, s := range unknownStores {
		l.AwaitReplicas(t, 3*time.Minute, s.service, "1/1")
		if got := strings.Join(strings.Fields(l.exec(t, s.service, "sh", "-ec", s.print)), " "); got != want {
			t.Fatalf("%s has the notes %q, want %q", s.service, got, want)
		}
	}
}

// wantWaiting waits until each service says that it waits for its path, and checks that none has begun anew.
func (l pathsLab) wantWaiting(t *testing.T) {
	t.Helper()

	for i, path := range l.paths() {
		l.PsShows(t, unknownStores[i].service, path)

		files, err := os.ReadDir(path)
		if len(files) > 0 || (err != nil && !errors.Is(err, os.ErrNotExist)) {
			t.Fatalf("%s should have stayed empty, and has %v (%v)", path, files, err)
		}
	}
}

func (l pathsLab) loseDisks(t *testing.T) {
	l.commit(t, "1st")
	l.cutPower(t, 2)
	lab.ExpectProblem(t, health.CodeTaskFailed) // the node finds its containers killed
	l.mountEmptyDisks(t)
	l.Control(t, "start", "node2")
	l.NodesAre(t, 1, "node2 Ready ")
	l.wantWaiting(t)

	for _, path := range l.paths() {
		l.RunCommands(t, 1, "meshswarm volume restore "+path+"@node2")
	}
	l.wantRows(t, "1st")
}

func (l pathsLab) loseNode(t *testing.T) {
	l.commit(t, "2nd")
	l.cutPower(t, 2)
	l.removeDisks(t)
	l.NodesAre(t, 1, "node2 Down ")
	l.wantWaiting(t)

	l.RunCommands(t, 1, "meshswarm node rm --force node2\nmeshswarm volume restore --all --node node3")
	l.wantRows(t, "1st 2nd")
}

func (l pathsLab) loseSwarm(t *testing.T) {
	l.commit(t, "3rd")
	t.Log(l.On(t, 1, "backup", "--verify"))

	l.cutPower(t, 3)
	l.cutPower(t, 1)
	l.removeDisks(t)
	l.lose(t)
	t.Cleanup(func() {
		lab.CheckStatus(t)
		_, _ = l.Run("-H", l.Socket(1), "down")
	})

	l.RunDocumented(t, 1, lostSwarm, 0)
	l.NodesAre(t, 1, "node1 Down ", "node3 Down ")
	l.RunCommands(t, 1, strings.Replace(lab.Documented(t, "guides/recovery")[lostSwarm][1], " node2", "", 1))
	l.wantRows(t, "1st 2nd 3rd")
}
