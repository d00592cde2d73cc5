package released

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/site/dnszone/zonetest"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

const (
	deployerAddr = "127.0.0.67"
	// providerAddr is the address of the DNS provider's API in the swarm's settings.
	providerAddr = "127.0.0.65:18053"
	// historyFormat is the format of the recorded history.
	historyFormat = "{{.Number}} {{.User}} {{.Outcome}} {{.Images}}"
)

// deployer is a manager of the swarm that scripts/release/record-deployer.sh has left.
type deployer struct {
	*node
	external releaseddatatest.External
	zone     *zonetest.Cloudflare
}

// newDeployer starts the bucket and the DNS provider with their recorded contents, but no node.
func newDeployer(t *testing.T, f *releaseddatatest.DataDir) *deployer {
	t.Helper()
	d := &deployer{external: f.External(t), zone: zonetest.NewCloudflare(t, "example.org")}
	serve(t, releaseddatatest.BucketAddr, d.external)

	var recorded struct {
		Result []struct {
			Name, Type, Content string
			TTL                 int
		}
	}
	if err := json.Unmarshal(d.external.Read(t, "zone.json"), &recorded); err != nil {
		t.Fatal(err)
	}
	for _, r := range recorded.Result {
		d.zone.Add(t, fmt.Sprintf("%s. %d %s %s", r.Name, r.TTL, r.Type, r.Content))
	}
	api, err := url.Parse(d.zone.Setting(""))
	if err != nil {
		t.Fatal(err)
	}
	serve(t, providerAddr, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: api.Scheme, Host: api.Host}))
	return d
}

// TestReleasedDeployer: a manager continues with a release's stack, its history, its DNS credential and its backups.
// The subtests build on each other.
func TestReleasedDeployer(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "deployer", func(t *testing.T, f *releaseddatatest.DataDir) {
		d := newDeployer(t, f)
		backups := d.backups(t)
		lab.ExpectProblem(t, health.CodeBackupGap)
		lab.ExpectProblem(t, health.CodeCertificate, "lost.example.net")
		lab.ExpectProblem(t, health.CodeUpdate, "undone")
		lab.ExpectProblem(t, health.CodeVolumeCopy, "former")
		d.node = start(t, f)
		t.Run("history", d.testHistory)
		t.Run("sent files", func(t *testing.T) { d.awaitEdition(t, "second") })
		t.Run("kept volumes", d.testKeptVolumes)
		hasOldPaths := strings.Contains(t.Name(), "/0.4/") // 0.4 sent them in another form
		if !hasOldPaths {
			t.Run("unchanged deploy", d.testUnchangedDeploy)
		}
		t.Run("rollback", d.testRollback)
		t.Run("restore in place", d.testRestoreInPlace)
		t.Run("wildcard", d.testWildcard)
		t.Run("DNS credential", d.testCredential)
		t.Run("new backup", func(t *testing.T) { d.awaitNewBackup(t, backups) })
		if hasOldPaths {
			t.Run("old project paths", d.testOldPaths)
		}
	})
}

// TestReleasedBackup: a swarm comes back on an empty machine from the bucket that a release has written, as in
// docs/guides/recovery.md.
func TestReleasedBackup(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "deployer", func(t *testing.T, f *releaseddatatest.DataDir) {
		f.NeedValidCertificate(t)
		d := newDeployer(t, f)
		lab.ExpectProblem(t, health.CodeBackupGap)
		lab.ExpectProblem(t, health.CodeCertificate, "lost.example.net")
		lab.ExpectProblem(t, health.CodeDNSRecord, "app.example.org")
		lab.ExpectProblem(t, health.CodeUpdate, "undone")
		lab.ExpectProblem(t, health.CodeTaskFailed, "undone")   // until its image is loaded
		lab.ExpectProblem(t, health.CodeVolumeHolder, "former") // it is not restored
		lab.ExpectProblem(t, health.CodeTasksMissing, "former")
		d.node = replaceMachine(t, f, d.external, "project/outside.conf", "deployer", deployerAddr)
		d.do(t, "image", "load", "--input", d.external.Path("small.tar"))
		d.testHistory(t)
		d.giveUpUnnamed(t)
		d.awaitEdition(t, "second")
		d.do(t, "volume", "restore", "wiki_data")
		d.await(t, "newest", "exec", "wiki_db", "/small", "cat", "/store/note")
		d.do(t, "volume", "restore", "ended") // from its final snapshot
		d.do(t, "service", "scale", "--detach", "ended=1")
		d.await(t, "last", "exec", "ended", "/small", "cat", "/store/note")
		d.testWildcard(t)
	})
}

// giveUpUnnamed follows the advice for the unnamed volume that the application waits for, and that the backup lacks.
func (d *deployer) giveUpUnnamed(t *testing.T) {
	t.Helper()

	tasks := []string{"service", "ps", "--no-trunc", "wiki_app"}
	d.await(t, "meshswarm volume rm --force wiki_app.1.unnamed-", tasks...)

	name := regexp.MustCompile(`wiki_app\.1\.unnamed-\w+`).FindString(d.do(t, tasks...))
	d.do(t, "volume", "rm", "--force", name)
}

// backups returns the paths of the state backups in the bucket.
func (d *deployer) backups(t *testing.T) []string {
	t.Helper()
	paths, err := filepath.Glob(d.external.Path("buckets/copies/swarm/two/backups/*/*"))
	if len(paths) == 0 {
		t.Fatalf("the bucket has no backup: %v", err)
	}
	return paths
}

// awaitEdition waits for a task that has the sent file, the sent directory and the config of one deploy.
func (d *deployer) awaitEdition(t *testing.T, edition string) {
	t.Helper()
	d.await(t, edition+" setting", "exec", "wiki_app", "/small", "cat", "/etc/app.conf")
	d.await(t, edition+" page", "exec", "wiki_app", "/small", "cat", "/pages/sub/index")
	d.await(t, edition+" greeting", "exec", "wiki_app", "/small", "cat", "/etc/motd")
}

func (d *deployer) testHistory(t *testing.T) {
	want := strings.TrimSpace(string(d.external.Read(t, "history")))
	if got := d.do(t, "stack", "history", "--format", historyFormat, "wiki"); got != want {
		t.Errorf("the history is\n%s\nnot\n%s", got, want)
	}
}

// testKeptVolumes: new tasks have the unnamed volume, and the volume that stands for a directory of the project.
func (d *deployer) testKeptVolumes(t *testing.T) {
	d.await(t, "in an unnamed volume", "exec", "wiki_app", "/small", "cat", "/cache/note")
	d.await(t, "newest", "exec", "wiki_db", "/small", "cat", "/store/note")
}

// testUnchangedDeploy: this program makes the same specs and secrets of the project as the release did. So it replaces
// no task, and adds nothing to the history.
func (d *deployer) testUnchangedDeploy(t *testing.T) {
	d.deployUnchanged(t, d.external.Path("project/compose.yaml"), "wiki", "--resolve-image", "never")
	d.testHistory(t)
}

// testOldPaths: a deploy stops and changes nothing, until it adopts today's defaults. The volumes then stay.
func (d *deployer) testOldPaths(t *testing.T) {
	deploy := []string{"--host", d.host, "deploy", "wiki", "--wait", "--wait-timeout", "2m", "--resolve-image", "never",
		"--compose-file", d.external.Path("project/compose.yaml")}
	if out, err := lab.Command(d.program, nil, deploy...); err == nil || !strings.Contains(out, "--adopt-defaults") {
		t.Fatalf("the deploy ends with %v, want a refusal that names --adopt-defaults:\n%s", err, out)
	}
	d.awaitEdition(t, "first")

	d.do(t, append(deploy, "--adopt-defaults")...)
	d.awaitEdition(t, "second")
	d.await(t, "in an unnamed volume", "exec", "wiki_app", "/small", "cat", "/cache/note")
	d.await(t, "earlier", "exec", "wiki_db", "/small", "cat", "/store/note")
}

// deployUnchanged deploys a project, which must keep its tasks.
func (n *node) deployUnchanged(t *testing.T, file, stack string, flags ...string) {
	t.Helper()
	tasks := func() string {
		return n.do(t, "stack", "ps", "--quiet", "--filter", "desired-state=running", stack)
	}
	before := tasks()
	n.do(t, append([]string{"deploy", stack, "--wait", "--wait-timeout", "2m", "--compose-file", file}, flags...)...)
	if now := tasks(); now != before {
		t.Errorf("the stack has the tasks %q after %q", now, before)
	}
}

// deployRefused runs a deploy that has to fail with a text.
func (n *node) deployRefused(t *testing.T, file, stack, want string) {
	t.Helper()

	out, err := lab.Command(n.program, []string{"MESHSWARM_HOST=" + n.host}, "deploy", stack, "--compose-file", file)
	if err == nil || !strings.Contains(out, want) {
		t.Fatalf("the deploy ends with %v, want a refusal with %q:\n%s", err, want, out)
	}
}

// testRollback: the files of an earlier deploy come back, and the data stays.
func (d *deployer) testRollback(t *testing.T) {
	d.do(t, "stack", "rollback", "wiki")
	d.awaitEdition(t, "first")
	d.testKeptVolumes(t)
}

// testRestoreInPlace: the volume goes back to a snapshot that was taken on request.
func (d *deployer) testRestoreInPlace(t *testing.T) {
	id := strings.TrimSpace(string(d.external.Read(t, "snapshot-id")))
	d.do(t, "volume", "restore", "wiki_data", "--in-place", "--snapshot", id)
	d.await(t, "earlier", "exec", "wiki_db", "/small", "cat", "/store/note")
}

// testWildcard: the certificate from DNS-01 is served. No CA runs, so it stays even when it has expired.
func (d *deployer) testWildcard(t *testing.T) {
	want := certificate(t, d.external.Read(t, "wildcard.pem"))
	lab.Eventually(t, time.Minute, "the wildcard's certificate", func() error {
		conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", deployerAddr+":18443",
			&tls.Config{ServerName: "other.apps.example.org", InsecureSkipVerify: true})
		if err != nil {
			return err
		}
		defer conn.Close()
		if got := conn.ConnectionState().PeerCertificates[0]; !got.Equal(want) {
			return fmt.Errorf("the node serves one from %s", got.Issuer)
		}
		return nil
	})
}

// testCredential: the provider accepts the stored token, and the leader takes the release's record for its own. It
// would leave a record of somebody else in place.
func (d *deployer) testCredential(t *testing.T) {
	const host, moved = "app.example.org", "127.0.0.68"
	if got := d.zone.Query(t, host, "A"); !slices.Equal(got, []string{deployerAddr}) {
		t.Fatalf("%s has the addresses %q before the change", host, got)
	}
	d.do(t, "node", "update", "--label-add", "meshswarm.web.address="+moved, "deployer")
	lab.Eventually(t, 2*time.Minute, "the new address of "+host, func() error {
		if got := d.zone.Query(t, host, "A"); !slices.Equal(got, []string{moved}) {
			return fmt.Errorf("it has %q", got)
		}
		return nil
	})
}

// awaitNewBackup: the leader continues the backups, and the release's key opens the newest one.
func (d *deployer) awaitNewBackup(t *testing.T, recorded []string) {
	lab.Eventually(t, time.Minute, "a new backup", func() error {
		if slices.Equal(d.backups(t), recorded) {
			return errors.New("the bucket has only those of the release")
		}
		return nil
	})
	restore(t, d.external, "project/outside.conf", filepath.Join(t.TempDir(), "restored"))
}
