package volumes

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const (
	pgdata = "/var/lib/postgresql/data"
	// exampleID stands for a snapshot in the manual.
	exampleID = "4c0e0300ea30"
	// These headings have blocks for several steps.
	offSite  = "Set up off-site backups in S3"
	ownStore = "Give a service its own store"
)

// postgres17 has the layout of the official image: a VOLUME, and an entry point that begins as root, needs a password,
// and creates the database in an empty directory.
const postgres17 = `FROM ` + images.Postgres + `
ENV PGDATA=` + pgdata + ` PGHOST=/tmp PGUSER=postgres
VOLUME ` + pgdata + `
STOPSIGNAL SIGINT
ENTRYPOINT ["sh", "-ec", "[ \"$0\" = postgres ] || exec \"$0\" \"$@\"; : ${POSTGRES_PASSWORD:?}; \
  busybox chown -R postgres: $PGDATA; busybox chmod 700 $PGDATA; \
  as='busybox start-stop-daemon -S -c postgres -p /none -x'; \
  [ -s $PGDATA/PG_VERSION ] || $as initdb -- --no-sync --no-locale; exec $as postgres -- -k /tmp"]
CMD ["postgres"]
`

// elsewhere has the code blocks of the pages that TestManual does not run, and why.
var elsewhere = map[string]string{
	"Cluster volumes (CSI)":                "TestClusterVolumes",
	"Cluster volumes in Compose files":     "TestClusterVolumes",
	"Dump a database before each snapshot": "TestCommandBeforeSnapshot",
	"Protect backups against deletion":     "a command of AWS",
	"Restore one table":                    "TestRestoreRecipes",
	"Return to a point in time":            "TestRestoreRecipes",
	"Verify that the backups restore":      "TestVerify",
	"Back up the state to a file":          "integration/recovery",
	"Repair the only manager":              "integration/recovery",
	"Replace a lost manager":               "integration/recovery",
	"Recover from lost quorum":             "integration/recovery",
	"Restore after all managers are lost":  "integration/recovery",
}

// manual is a reader of the pages on volumes, replication, backups and recovery, with a manager and two workers.
type manual struct {
	*lab.Lab
	// unread has the code blocks by their headings; "" for those that have been used.
	unread map[string][]string
	// objects is the directory of the S3 server, and first the ID of the first snapshot there.
	objects, first string
}

// TestManual runs the commands of those pages as they are written, with PostgreSQL and a real S3 server.
//
//test:tags own-engine
func TestManual(t *testing.T) {
	skiptest.NotInCI(t)
	conf, objects := snapshottest.S3(t)
	m := &manual{Lab: lab.NewOn(t, "", 3, 1), unread: map[string][]string{}, objects: objects}
	pages := []string{
		"guides/volumes", "guides/backups", "guides/recovery",
		"reference/volumes", "reference/replication", "reference/backups", "reference/recovery",
	}
	for _, page := range pages {
		for heading, blocks := range lab.Documented(t, page) {
			m.unread[heading] = append(m.unread[heading], blocks...)
		}
	}
	m.block(t, offSite, 0) // conf has these lines
	m.write(t, map[string]string{
		"outside.conf": conf, "image/Dockerfile": postgres17,
	})
	m.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	m.RunCommands(t, 1, "meshswarm build -t postgres:17 image")
	t.Cleanup(func() { // those that the pages have started
		lab.CheckStatus(t)
		for _, i := range []int{1, 3} {
			_, _ = m.Run("-H", m.Socket(i), "down")
		}
	})
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"volumes", m.volumes}, {"directories and unnamed volumes", m.otherPlaces}, {"copies", m.copies},
		{"snapshots", m.snapshots}, {"only a worker is left", m.workerIsLeft}, {"the swarm is lost", m.swarmIsLost},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
	for heading, blocks := range m.unread {
		if left := strings.Join(blocks, ""); left != "" && elsewhere[heading] == "" {
			t.Errorf("no test runs this under %q:\n%s", heading, left)
		}
	}
}

func (m *manual) block(t *testing.T, heading string, n int) string {
	t.Helper()
	if len(m.unread[heading]) <= n || m.unread[heading][n] == "" {
		t.Fatalf("there is no unused block %d under %q", n, heading)
	}
	text := m.unread[heading][n]
	m.unread[heading][n] = ""
	return text
}

// run runs a block on the manager. replace has pairs of the manual's examples and what stands for them here.
func (m *manual) run(t *testing.T, heading string, n int, replace ...string) string {
	t.Helper()
	return m.RunCommands(t, 1, strings.NewReplacer(replace...).Replace(m.block(t, heading, n)))
}

func (m *manual) write(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(m.Dir, name)
		_ = os.MkdirAll(filepath.Dir(path), 0o700)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// deploy does not wait for the tasks, unless --wait precedes the stack's name.
func (m *manual) deploy(t *testing.T, stack, file string) string {
	t.Helper()
	m.write(t, map[string]string{"compose.yaml": file})
	return m.RunCommands(t, 1, "meshswarm deploy --detach "+stack)
}

// exec runs a command in the task of a service, as soon as that works.
func (m *manual) exec(t *testing.T, service string, command ...string) (out string) {
	t.Helper()
	lab.Eventually(t, 3*time.Minute, fmt.Sprint(command), func() (err error) {
		args := slices.Concat([]string{"-H", m.Socket(1), "service", "exec", service}, command)
		if out, err = m.Run(args...); err != nil {
			return fmt.Errorf("%s %w", out, err)
		}
		return nil
	})
	return strings.TrimSpace(out)
}

// note commits a row, and also writes its text to a file that archives show.
func (m *manual) note(t *testing.T, service, text string) {
	t.Helper()
	m.exec(t, service, "psql", "-c", "create table if not exists notes (n serial, note text unique)",
		"-c", "insert into notes (note) values ('"+text+"') on conflict do nothing")
	m.exec(t, service, "sh", "-c", "cd $PGDATA; busybox mkdir -p invoices; echo "+text+" >invoices/1042.pdf")
}

func (m *manual) wantNotes(t *testing.T, service, want string) {
	t.Helper()
	if got := m.exec(t, service, "psql", "-Atc", "select string_agg(note, ' ' order by n) from notes"); got != want {
		t.Errorf("%s has the notes %q, want %q", service, got, want)
	}
}

// only lets new tasks start on these nodes.
func (m *manual) only(t *testing.T, nodes ...int) {
	t.Helper()
	for i := 1; i <= m.Nodes; i++ {
		availability := "pause"
		if slices.Contains(nodes, i) {
			availability = "active"
		}
		m.On(t, 1, "node", "update", "--availability", availability, fmt.Sprint("node", i))
	}
}

func (m *manual) volumes(t *testing.T) {
	shows := showing(t, m.Lab)
	m.only(t, 1)
	m.run(t, "Mount types", 0)
	m.note(t, "db", "kept")
	m.run(t, "List, create and remove volumes", 0, "volume prune", "volume prune --force")
	m.run(t, ownStore, 1)
	m.only(t, 1, 2, 3)
	out := m.run(t, "Pinned services with the same volume name", 0, "IMAGE", "--detach postgres:17 sleep 1d")
	if !strings.Contains(out, "kv2 gets a new, empty volume kv") {
		t.Errorf("no warning:\n%s", out)
	}
	m.On(t, 1, "service", "rm", "db", "kv1", "kv2")
	shows("kept", "volume", "export", "--outside", filepath.Join(m.Dir, "outside.conf"), "--path", "invoices", "pgdata")
	m.RunCommands(t, 1, "meshswarm volume rm --force pgdata")
}

// unnamed is added to the manual's file. The image has files in /usr, and none in its VOLUME.
const unnamed = `
  bare:
    image: postgres:17
    environment: {POSTGRES_PASSWORD: %s}
    volumes: [/usr/share/postgresql]
`

func (m *manual) otherPlaces(t *testing.T) {
	shows, file := showing(t, m.Lab), m.block(t, "Directories with data", 0)+unnamed
	m.only(t, 1)
	m.deploy(t, "old", fmt.Sprintf(file, "first"))
	m.note(t, "old_db", "directory")
	m.note(t, "old_bare", "unnamed")
	m.exec(t, "old_bare", "sh", "-c", "echo picture >/usr/share/postgresql/upload")
	m.only(t, 1, 2) // which is emptier
	m.deploy(t, "old", fmt.Sprintf(file, "second"))
	m.exec(t, "old_bare", "sh", "-c", "[ $POSTGRES_PASSWORD = second ]")
	m.wantNotes(t, "old_bare", "unnamed")
	m.exec(t, "old_bare", "sh", "-c", "[ -s /usr/share/postgresql/upload ]") // although the image has files there

	out := m.On(t, 1, "node", "update", "--availability", "drain", "node1")
	if !strings.Contains(out, "/pgdata holds data of old_db that exists only on this node") {
		t.Errorf("the drain does not name the directory:\n%s", out)
	}
	m.PsShows(t, "old_db", "waits for node node1, which has its files in "+m.Dir+"/pgdata")
	shows("the unnamed volume at "+pgdata+" on node2", "service", "explain", "old_bare")
	shows("unnamed", "service", "exec", "old_bare", "psql", "-Atc", "select note from notes")
	m.only(t, 1, 2, 3)
	m.wantNotes(t, "old_db", "directory")
	out = m.On(t, 1, "service", "update", "--detach", "--replicas=0", "--mount-add", "src=new,dst="+pgdata, "old_bare")
	if !strings.Contains(out, "no longer gets its files in "+pgdata+", which stay in volume old_bare.1.unnamed-") {
		t.Errorf("no warning for a new volume at the path:\n%s", out)
	}
	m.exec(t, "old_db", "busybox", "chown", "-R", "0:0", pgdata) // so that this account can remove it
	m.On(t, 1, "stack", "rm", "old")
}

func (m *manual) copies(t *testing.T) {
	m.only(t, 1)
	m.deploy(t, "shop", m.block(t, "Keep a database's data", 0))
	m.note(t, "shop_db", "first")
	m.deploy(t, "shop", m.block(t, "Survive the loss of a machine", 0))
	m.only(t, 1, 2, 3)
	m.run(t, "Export and import a volume", 0)
	m.run(t, "Move a volume to another node", 0)
	m.run(t, "Check and change replication", 0)
	m.note(t, "shop_db", "moved")
	m.only(t, 2, 3)
	const replace = "Move volumes off a machine that you are replacing"
	showing(t, m.Lab)("shop_pgdata", strings.Fields(m.block(t, replace, 0))[1:]...)
	m.run(t, replace, 1)
	m.wantNotes(t, "shop_db", "first moved")
	m.only(t, 2, 3)
}

func (m *manual) snapshots(t *testing.T) {
	m.On(t, 1, "node", "update", "--availability", "drain", "node1") // node2 is the keeper
	m.deploy(t, "shop", m.block(t, ownStore, 0))
	m.first = strings.TrimSpace(m.run(t, "Take a snapshot now", 0))
	m.run(t, "Restore into a new volume", 0, exampleID, m.first)
	m.note(t, "shop_db", "mistake")
	m.run(t, "Restore one file", 0, exampleID, m.first, "shop_uploads", "shop_pgdata",
		"shop_app:/srv/uploads", "shop_db:"+pgdata)
	if text := m.exec(t, "shop_db", "busybox", "cat", pgdata+"/invoices/1042.pdf"); text != "moved" {
		t.Errorf("the file in the task has %q", text)
	}
	m.run(t, "Roll back after a mistake", 0, exampleID, m.first)
	m.wantNotes(t, "shop_db", "first moved")
	m.note(t, "shop_db", "restored")
	second := strings.TrimSpace(m.RunCommands(t, 1, "meshswarm volume snapshot shop_pgdata"))
	if out := m.run(t, offSite, 2); !strings.Contains(out, "before the restore of "+m.first+" (kept)") {
		t.Errorf("the files from before the restore are not off-site:\n%s", out)
	}
	m.checkRestores(t)

	m.DetectFailures(t)
	m.Control(t, "kill", "node3")
	m.run(t, "Fail over by hand", 0)
	m.wantNotes(t, "shop_db", "first moved restored")
	m.Control(t, "start", "node3")
	shows := showing(t, m.Lab)
	shows("shop_pgdata-fork-", "status")
	shows("off-site with `meshswarm backup --outside FILE`", "status")
	m.backUpEverything(t)
	m.note(t, "shop_db", "last")
	m.RunCommands(t, 1, "meshswarm volume snapshot shop_pgdata")
	m.run(t, "Remove snapshots", 0, exampleID, second)
	m.RunCommands(t, 1, "! meshswarm volume snapshots -q --outside outside.conf | grep "+second)
}
