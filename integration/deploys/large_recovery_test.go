package deploys

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestLargeRecovery loses every node of a swarm with a history of large deploys, and restores it as the manual says.
// A manager that joins later gets the history in a snapshot, and carries out a rollback.
func TestLargeRecovery(t *testing.T) {
	skiptest.NotInCI(t)
	t.Run("bucket", func(t *testing.T) {
		store, _ := snapshottest.S3(t)
		l := lab.NewOn(t, "", 2, 1)
		l.LoadArchive(t, lab.EngineHost(t), images.Postgres)
		writeFile(t, l.Dir, "outside.conf", store)
		recoverLarge(t, l, "Restore after everything is lost", func() {
			l.RunDocumented(t, 1, "Set up off-site backups in S3", 1)
			expect(t, l, "", "backup --images", 0) // it waits for the upload
			expect(t, l, "", "backup --verify", 0)
		})
	})
	t.Run("file", func(t *testing.T) {
		l := lab.New(t, 2, 1) // a file has no images
		writeFile(t, l.Dir, "backup.key", "correct horse battery\n")
		recoverLarge(t, l, "Restore after all managers are lost", func() {
			l.RunDocumented(t, 1, "Back up the state to a file", 0)
		})
	})
}

// recoverLarge deploys, backs up, and restores with the commands under a heading of the manual.
func recoverLarge(t *testing.T, l *lab.Lab, heading string, backUp func()) {
	for version := range byte(2) {
		expect(t, l, "", deployLarge(t, version+1, "busybox sleep 5000"), 0)
	}
	const history = "stack history --no-trunc --format {{.Number}}:{{.Outcome}}:{{.Changes}}:{{.Notes}} large"
	before := expect(t, l, "", history, 0, "succeeded", "succeeded")
	l.DetectFailures(t)
	backUp()

	loseMachines(t, l)
	l.RunDocumented(t, 1, heading, 0)
	addMachine(t, l, 2, "worker")
	addMachine(t, l, 3, "manager")
	l.NodesAre(t, 1, "node1 Down ", "node2 Down ", "new3 Ready Reachable")
	l.RunCommands(t, 1, "meshswarm node rm --force node1 node2")
	awaitLargeTasks(t, l)
	expect(t, l, "", largeVersions, 0, "v2\nv2")

	restored := strings.TrimSpace(l.On(t, 1, "node", "inspect", "--format", "{{.Description.Hostname}}", "self"))
	l.On(t, 3, "node", "demote", restored)
	l.NodesAre(t, 3, "new3 Ready Reachable", restored+" Ready ")
	if after := l.On(t, 3, strings.Fields(history)...); after != before {
		t.Errorf("the history is\n%s\nafter\n%s", after, before)
	}
	l.On(t, 3, "stack", "rollback", "--quiet", "large")
	if got := l.On(t, 3, strings.Fields(largeVersions)...); got != "v1\nv1\n" {
		t.Errorf("after the rollback, the services have the versions %q", got)
	}
}

// loseMachines removes the nodes of a lab with all their data, and keeps the user's files.
func loseMachines(t *testing.T, l *lab.Lab) {
	t.Helper()
	kept := t.TempDir()
	l.RunCommands(t, 1, "find . -maxdepth 1 -type f ! -name 'lab.*' -exec mv {} "+kept+" ';'")
	l.Control(t, "down")
	if err := errors.Join(os.RemoveAll(l.Dir), os.CopyFS(l.Dir, os.DirFS(kept))); err != nil {
		t.Fatal(err)
	}
	l.RunCommands(t, 1, "chmod 700 . && chmod 600 *")
	prepareMachine(t, l, 1)
}

// prepareMachine makes room for a node i that the lab does not know, and stops that node when the test ends.
func prepareMachine(t *testing.T, l *lab.Lab, i int) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(l.Data(i)), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		lab.CheckStatus(t)
		_, _ = l.Run("-H", l.Socket(i), "down") // it may not have started
	})
}

// addMachine joins a node named "new" and i to the swarm of node 1.
func addMachine(t *testing.T, l *lab.Lab, i int, role string) {
	t.Helper()
	prepareMachine(t, l, i)
	token := strings.TrimSpace(l.RunCommands(t, 1, "meshswarm join-token --quiet "+role))
	l.RunCommands(t, i, fmt.Sprintf("meshswarm up --detach --hostname new%d --join %s:2377 --token %s", i,
		lab.Addr(1), token))
}

// awaitLargeTasks waits until each service of largeProject has a running task.
func awaitLargeTasks(t *testing.T, l *lab.Lab) {
	t.Helper()
	shows(t, l, "stack services --format {{.Replicas}} large", strings.Repeat("1/1\n", 12))
	expect(t, l, "", "exec large_s11 busybox true", 0)
}
