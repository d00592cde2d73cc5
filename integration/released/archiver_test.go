package released

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

const archiverAddr = "127.0.0.69"

// archiver is a manager of the swarm that scripts/release/record-archiver.sh has left.
type archiver struct {
	*node
	// ci sends its commands with the deployer's access file.
	ci       *node
	external releaseddatatest.External
	// offSite is the flag that names the bucket.
	offSite string
}

// newArchiver starts the bucket with its recorded contents, but no node.
func newArchiver(t *testing.T, f *releaseddatatest.DataDir) *archiver {
	t.Helper()
	a := &archiver{ci: &node{program: lab.Binary(t), host: f.AccessFiles["ci"]}, external: f.External(t)}
	a.offSite = "--outside=" + a.external.Path("archiver/outside.conf")
	serve(t, releaseddatatest.BucketAddr, a.external)
	return a
}

// TestReleasedArchiver: a manager continues with a release's logs, WAL, deploys, seeded volumes and deployer. The
// subtests build on each other.
func TestReleasedArchiver(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "archiver", func(t *testing.T, f *releaseddatatest.DataDir) {
		a := newArchiver(t, f)
		lab.ExpectProblem(t, health.CodeBackupGap) // its backup has no images
		lab.ExpectProblem(t, health.CodeSiteOpen, "idle.internal")
		a.node = start(t, f)
		t.Run("kept logs", a.testKeptLogs)
		t.Run("WAL", func(t *testing.T) { a.checkFirstRow(t) })
		t.Run("history", a.testHistory)
		t.Run("unfinished deploy", a.testUnfinishedDeploy)
		t.Run("stopped stack", a.testStoppedStack)
		t.Run("seeded volumes", func(t *testing.T) { a.awaitEdition(t, "second") })
		if a.accessIsValid(t, "ci") {
			t.Run("deployer", a.testDeployer)
			t.Run("unchanged deploy", a.testUnchangedDeploy)
		}
		t.Run("rollback", a.testRollback)
		t.Run("new backup", a.testNewBackup)
	})
}

// TestReleasedVolumeBackup: a swarm and its volumes come back on an empty machine from the bucket that a release has
// written.
func TestReleasedVolumeBackup(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "archiver", func(t *testing.T, f *releaseddatatest.DataDir) {
		f.NeedValidCertificate(t)
		a := newArchiver(t, f)
		lab.ExpectProblem(t, health.CodeBackupGap) // its backup has no images
		lab.ExpectProblem(t, health.CodeSiteOpen, "idle.internal")
		lab.ExpectProblem(t, health.CodeTaskFailed, "blog_front") // until its image is loaded
		lab.ExpectProblem(t, health.CodeTasksMissing, "pending_gate")
		a.node = replaceMachine(t, f, a.external, "archiver/outside.conf", "archiver", archiverAddr)
		a.do(t, "image", "load", "--input", a.external.Path("small.tar"))
		a.do(t, "image", "share", "released/small:1")
		a.checkFirstRow(t, a.offSite)
		a.do(t, "volume", "restore", "--all")
		a.testHistory(t)
		a.awaitEdition(t, "second")

		a.await(t, "lower", "exec", "db", "/small", "cat", "/layer")
		restored := filepath.Join(t.TempDir(), "restored.tar")
		a.do(t, "volume", "export", "pgdata", "--output", restored)
		a.compareWAL(t, walIn(t, restored), "second")

		// The node has no record of the seed, so it has to recognize the seed's files by their attributes.
		a.do(t, "stack", "rollback", "blog")
		a.awaitEdition(t, "first")
	})
}

// recorded returns what a command of the release has printed.
func (a *archiver) recorded(t *testing.T, name string) string {
	t.Helper()
	text := strings.TrimSpace(string(a.external.Read(t, "archiver/"+name)))
	if text == "" {
		t.Fatalf("the release has recorded no %s", name)
	}
	return text
}

// testKeptLogs: the lines of a removed stack and a site's failed requests have their times and sources.
func (a *archiver) testKeptLogs(t *testing.T) {
	t.Setenv("TZ", "UTC")
	a.await(t, a.recorded(t, "logs"), "logs", "--timestamps", "removed")
	a.await(t, a.recorded(t, "requests"), "web", "logs", "idle.internal")
}

// checkFirstRow exports the database as it was between its two rows. Only the replicated WAL has the first row.
func (a *archiver) checkFirstRow(t *testing.T, flags ...string) {
	t.Helper()
	export := func(choice ...string) []byte {
		path := filepath.Join(t.TempDir(), "export.tar")
		a.await(t, "", slices.Concat([]string{"volume", "export", "pgdata", "--output", path}, choice, flags)...)
		return walIn(t, path)
	}
	if bytes.Contains(export("--snapshot", a.recorded(t, "snapshot-id")), []byte("the first row")) {
		t.Error("the snapshot has a row that was written after it")
	}
	wal := export("--time", a.recorded(t, "first.time"))
	a.compareWAL(t, wal, "first")
	if bytes.Contains(wal, []byte("the second row")) {
		t.Error("the WAL has a row from after the time")
	}
}

// compareWAL compares with the WAL that the release has exported after a row.
func (a *archiver) compareWAL(t *testing.T, wal []byte, row string) {
	t.Helper()
	if !bytes.Contains(wal, []byte("the "+row+" row")) {
		t.Errorf("the WAL lacks the %s row", row)
	}
	if !bytes.Equal(wal, a.external.Read(t, "archiver/"+row+".wal")) {
		t.Errorf("the WAL with the %s row differs from the release's", row)
	}
}

// walIn returns the contents of all WAL segments in a volume's export.
func walIn(t *testing.T, path string) []byte {
	t.Helper()
	archive, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var wal bytes.Buffer
	for files := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return wal.Bytes()
		}
		if err == nil && strings.Contains(h.Name, "pg_wal/0") {
			_, err = wal.ReadFrom(files)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func (a *archiver) testHistory(t *testing.T) {
	want := a.recorded(t, "history")
	if got := a.do(t, "stack", "history", "--format", historyFormat, "blog"); got != want {
		t.Errorf("the history is\n%s\nnot\n%s", got, want)
	}
}

// testUnfinishedDeploy: the leader makes the steps that the release has left of a deploy.
func (a *archiver) testUnfinishedDeploy(t *testing.T) {
	if got := a.do(t, "stack", "services", "--format", "{{.Name}}", "pending"); got != "pending_gate" {
		t.Fatalf("the stack has the services %q before its job has run", got)
	}
	a.do(t, "node", "update", "--label-add", "gate=open", "archiver")
	a.await(t, "1 succeeded", "stack", "history", "--format", "{{.Number}} {{.Outcome}}", "pending")
	a.await(t, "lower", "exec", "pending_app", "/small", "cat", "/layer")
}

// testDeployer: the access file is still limited to its stacks.
func (a *archiver) testDeployer(t *testing.T) {
	a.ci.await(t, "blog", "stack", "ls") // the port for users opens a moment after the node is ready
	if got := a.ci.do(t, "stack", "ls", "--format", "{{.Name}}"); got != "blog\npreview-1" {
		t.Errorf("the deployer sees the stacks %q", got)
	}
	if out, err := lab.Command(a.program, nil, "--host", a.ci.host, "stack", "stop", "pending"); err == nil {
		t.Errorf("the deployer has stopped another stack:\n%s", out)
	}
}

// testStoppedStack: the stack stays stopped, and then starts with the deployer's image and the large directory.
func (a *archiver) testStoppedStack(t *testing.T) {
	if got := a.do(t, "service", "ps", "--quiet", "--filter", "desired-state=running", "preview-1_app"); got != "" {
		t.Errorf("the stopped stack has the tasks %q", got)
	}
	a.do(t, "stack", "start", "preview-1")
	a.await(t, "by a deployer", "exec", "preview-1_app", "/small", "cat", "/built")
	a.await(t, "one of many", "exec", "preview-1_app", "/small", "cat", "/many/last")
}

// awaitEdition waits for tasks that have the project's files of one deploy, and all that a task has written.
func (a *archiver) awaitEdition(t *testing.T, edition string) {
	t.Helper()
	a.await(t, edition+" style", "exec", "blog_front", "/small", "cat", "/theme/style")
	a.await(t, edition+" page", "exec", "blog_app", "/small", "cat", "/site/page")
	a.await(t, "from a task", "exec", "blog_app", "/small", "cat", "/site/contested")
	a.await(t, "an upload", "exec", "blog_app", "/small", "cat", "/site/upload")
	a.await(t, "in an unnamed volume", "exec", "blog_app", "/small", "cat", "/cache/note")

	if _, err := os.Lstat(a.external.Path("archiver/blog/site/link")); err == nil { // since 0.7
		linked := map[string]string{"first": "first page", "second": "an upload"}
		a.await(t, linked[edition], "exec", "blog_app", "/small", "cat", "/site/link")
	}
}

// testUnchangedDeploy: this program makes the same specs and seeds of the deployer's project as the release did, once
// any conflict that the release has left is settled.
func (a *archiver) testUnchangedDeploy(t *testing.T) {
	file := a.external.Path("archiver/blog/compose.yaml")
	const contested = "archiver/blog/site/contested"
	if string(a.external.Read(t, contested)) == "second contested" { // since 0.7, no deploy leaves a conflict
		a.ci.deployRefused(t, file, "blog", "both a task and your checkout have changed ./site/contested")
		a.do(t, "cp", a.external.Path(contested), "blog_app:/site/contested")
	}

	a.ci.deployUnchanged(t, file, "blog")
	a.testHistory(t)

	a.do(t, "exec", "blog_app", "/small", "write", "/site/contested", "from a task")
}

// testRollback: the node's record of the seed tells the project's files from those that a task has written.
func (a *archiver) testRollback(t *testing.T) {
	a.do(t, "stack", "rollback", "blog")
	a.awaitEdition(t, "first")
}

// testNewBackup: the node continues a volume's backup, and the release's key opens the new snapshot.
func (a *archiver) testNewBackup(t *testing.T) {
	a.do(t, "exec", "blog_app", "/small", "write", "/site/upload", "written today")
	a.do(t, "volume", "snapshot", "blog_site")
	a.await(t, "written today", "volume", "export", "blog_site", a.offSite)
}
