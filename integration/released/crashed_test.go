package released

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/raft"
	"github.com/meshswarm/meshswarm/state"
)

const (
	crashedAddr = "127.0.0.68"
	// allowedPort is the only port of the egress list in cafe.yaml.
	allowedPort = "18091"
)

// crashed is a manager of the swarm that scripts/release/record-crashed.sh has left.
type crashed struct {
	*node
	// previews sends its commands with the access file of the confined deployer.
	previews *node
	external releaseddatatest.External
}

// newCrashed starts the bucket with its recorded contents, but no node.
func newCrashed(t *testing.T, f *releaseddatatest.DataDir) *crashed {
	t.Helper()
	c := &crashed{previews: &node{program: lab.Binary(t), host: f.AccessFiles["previews"]}, external: f.External(t)}
	serve(t, releaseddatatest.BucketAddr, c.external)
	return c
}

// TestReleasedCrash: a manager continues with what a release had when it was killed. The subtests build on each other.
func TestReleasedCrash(t *testing.T) {
	skiptest.Program(t, "git", "git")
	needEngine(t)
	releaseddatatest.EachSelected(t, "crashed", func(t *testing.T, f *releaseddatatest.DataDir) {
		c := newCrashed(t, f)
		lab.ExpectProblem(t, health.CodeNodeDown, "absent")
		c.node = start(t, f)
		t.Run("tail", func(t *testing.T) { c.await(t, "only in the tail", "config", "inspect", "--pretty", "last") })
		t.Run("history", c.testHistory)
		t.Run("files and device", c.testTask)
		t.Run("range of ports", testPortRange)
		t.Run("rate", testRate)
		t.Run("egress list", c.testEgress)
		t.Run("unchanged deploy", c.testUnchangedDeploy)
		t.Run("rehearsal", func(t *testing.T) { c.do(t, "backup", "--verify") })
		t.Run("deploy in parts", c.testLargeDeploy)
		if c.accessIsValid(t, "previews") {
			t.Run("confined deployer", c.testDeployer)
		}
	})
}

// TestReleasedImageBackup: a swarm comes back on an empty machine, which gets all images from the release's bucket.
func TestReleasedImageBackup(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "crashed", func(t *testing.T, f *releaseddatatest.DataDir) {
		f.NeedValidCertificate(t)
		c := newCrashed(t, f)
		lab.ExpectProblem(t, health.CodeNodeDown, "absent")
		lab.ExpectProblem(t, health.CodeSiteOpen, "cafe.internal")
		c.node = replaceMachine(t, f, c.external, "crashed/outside.conf", "crashed", crashedAddr)
		c.do(t, "node", "update", "--label-add", "previews=true", "restored")
		c.do(t, "volume", "restore", "--all")

		c.testHistory(t)
		c.testTask(t)
		c.await(t, "a shared secret", "exec", "preview-1_app", "/small", "cat", "/run/secrets/smtp")
		c.testLargeDeploy(t)
	})
}

// TestReleasedForms: the recorded files have the forms that they are meant to test. The packages that own them compare
// their contents.
func TestReleasedForms(t *testing.T) {
	releaseddatatest.EachSelected(t, "crashed", func(t *testing.T, f *releaseddatatest.DataDir) {
		salvage := func() state.View {
			found, err := raft.Salvage(filepath.Join(f.Dir, "raft"), f.Sealer(t))
			if err := errors.Join(err, found.Damage); err != nil {
				t.Fatal(err)
			}
			return found.Store.View()
		}

		whole := salvage()
		if parts := whole.ByIDPrefix(state.KindPart, "", 0); len(parts) == 0 {
			t.Error("no deploy is stored in parts")
		}

		tail := filepath.Join(f.Dir, "raft", "raft.tail")
		records, err := os.ReadFile(tail)
		if err != nil {
			t.Fatal(err)
		}
		padding := bytes.Repeat([]byte{0xff}, len(records))
		if err := os.WriteFile(tail, padding, 0o600); err != nil {
			t.Fatal(err)
		}
		if index := salvage().Index(); index >= whole.Index() {
			t.Errorf("the log ends at %d without raft.tail, and at %d with it", index, whole.Index())
		}

		for _, name := range []string{"assignments", "tasks/tasks.sealed"} {
			data, err := os.ReadFile(filepath.Join(f.Dir, name))
			if !bytes.HasPrefix(data, []byte("meshswarm journal 1\n")) {
				t.Errorf("%s is no journal: %.20q, %v", name, data, err)
			}
		}
	})
}

func (c *crashed) testHistory(t *testing.T) {
	want := strings.TrimSpace(string(c.external.Read(t, "crashed/history")))
	if got := c.do(t, "stack", "history", "--format", historyFormat, "cafe"); got != want {
		t.Errorf("the history is\n%s\nnot\n%s", got, want)
	}
}

// testTask: a new task has the built image, the project's files, its volume and its device.
func (c *crashed) testTask(t *testing.T) {
	for _, file := range []struct{ path, want string }{
		{"/built", "by a deploy"},
		{"/menu/tracked", "from git"},
		{"/menu/untracked", "from a laptop"},
		{"/orders/first", "tea"},
		{"/dev/stick", ""}, // cat fails if it is missing
	} {
		c.await(t, file.want, "exec", "cafe_app", "/small", "cat", file.path)
	}
}

// testPortRange: the node has opened the whole range.
func testPortRange(t *testing.T) {
	for _, port := range []string{"18100", "18110", "18119"} {
		lab.Eventually(t, time.Minute, "port "+port, func() error {
			conn, err := net.Dial("tcp", net.JoinHostPort(crashedAddr, port))
			if errors.Is(err, syscall.ECONNRESET) { // the task listens only at one of the targets
				return nil
			}
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
}

// testRate: the site refuses a client that has used up its requests.
func testRate(t *testing.T) {
	transport := &http.Transport{TLSClientConfig: &tls.Config{ServerName: "cafe.internal", InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+crashedAddr+":18443/", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = "cafe.internal"

	lab.Eventually(t, time.Minute, "a refused request", func() error {
		response, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()

		if response.StatusCode != http.StatusTooManyRequests {
			return errors.New(response.Status)
		}
		return nil
	})
}

// testEgress: of two servers on this machine, the task reaches only the one whose port is listed.
func (c *crashed) testEgress(t *testing.T) {
	const otherPort = "18092"
	host := machineAddr(t)
	serve(t, net.JoinHostPort(host, allowedPort), http.NotFoundHandler())
	serve(t, net.JoinHostPort(host, otherPort), http.NotFoundHandler())

	c.do(t, "exec", "cafe_app", "/small", "dial", host, allowedPort)
	_, err := lab.Command(c.program, nil, "--host", c.host, "exec", "cafe_app", "/small", "dial", host, otherPort)
	if err == nil {
		t.Errorf("the task has reached port %s, which is not listed", otherPort)
	}
	c.await(t, net.JoinHostPort(host, otherPort), "service", "explain", "cafe_app")
}

// machineAddr returns an IPv4 address of this machine that is not a task's own, as the loopback addresses are.
func machineAddr(t *testing.T) string {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	for _, addr := range addrs {
		subnet, isIP := addr.(*net.IPNet)
		if isIP && subnet.IP.To4() != nil && subnet.IP.IsGlobalUnicast() {
			return subnet.IP.String()
		}
	}
	skiptest.Lacks(t, "an IPv4 address besides %v: %v", addrs, err)
	return ""
}

// testUnchangedDeploy: the records of the stack's defaults, of its build and of its files' origins give the same specs.
// A checkout that lacks an untracked file is refused.
func (c *crashed) testUnchangedDeploy(t *testing.T) {
	file, untracked := c.external.Path("crashed/cafe/compose.yaml"), c.external.Path("crashed/cafe/menu/untracked")
	aside := c.external.Path("untracked")

	if err := os.Rename(untracked, aside); err != nil {
		t.Fatal(err)
	}
	c.deployRefused(t, file, "cafe", "--remove-leftovers")
	if err := os.Rename(aside, untracked); err != nil {
		t.Fatal(err)
	}

	if releaseddatatest.Objects[state.Cluster](t, c.dataDir, "cluster")[0].PredatesInheritedGuards() {
		c.deployOpenSite(t, file)
	} else {
		c.deployUnchanged(t, file, "cafe")
		c.testHistory(t)
	}
	c.testTask(t)
}

// deployOpenSite follows the changelog's step for a private domain that has been open: `public` keeps it so, and
// replaces no task.
func (c *crashed) deployOpenSite(t *testing.T, file string) {
	const site = "cafe.internal:8080,rate=2/h"
	c.deployRefused(t, file, "cafe", site+",public")

	text := strings.Replace(string(c.external.Read(t, "crashed/cafe/compose.yaml")), site, site+",public", 1)
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	c.deployUnchanged(t, file, "cafe")
}

// testLargeDeploy: the leader finishes the deploy, and the large service has all that its parts had.
func (c *crashed) testLargeDeploy(t *testing.T) {
	c.do(t, "node", "update", "--label-add", "gate=open", c.do(t, "node", "inspect", "--format", "{{.ID}}", "self"))
	c.await(t, "1 succeeded", "stack", "history", "--format", "{{.Number}} {{.Outcome}}", "large")

	want := "<" + strings.Repeat("1c383cd30b7c298ab50293adfecb7b18", 16500) + ">"
	if got := c.do(t, "service", "inspect", "--format", "{{.Spec.Labels.filler}}", "large_app"); got != want {
		t.Errorf("the label is %.40q… with %d bytes, want %.40q… with %d", got, len(got), want, len(want))
	}
}

// testDeployer: the renewed access works. A new stack gets the shared objects and the limits, and the deployer may
// remove the release's stack with its volume.
func (c *crashed) testDeployer(t *testing.T) {
	c.previews.await(t, "preview-1", "stack", "ls") // the port for users opens a moment after the node is ready
	c.previews.do(t, "deploy", "--wait", "--compose-file", c.external.Path("crashed/preview.yaml"), "preview-2")
	c.previews.await(t, "a shared secret", "exec", "preview-2_app", "/small", "cat", "/run/secrets/smtp")
	c.previews.await(t, "a shared config", "exec", "preview-2_app", "/small", "cat", "/motd")

	task := c.do(t, "service", "ps", "--quiet", "--filter", "desired-state=running", "preview-2_app")
	const format = "{{.Spec.Placement.Constraints}} {{.Spec.Resources.Limits.MemoryBytes}}"
	want := fmt.Sprint("[node.labels.previews==true] ", 256<<20)
	if got := c.docker(t, "inspect", "--type", "task", "--format", format, task); got != want {
		t.Errorf("the task is confined to %q, want %q", got, want)
	}
	c.await(t, "public", "service", "explain", "preview-2_app")

	c.previews.do(t, "stack", "rm", "--volumes", "--force", "preview-1")
	volumes := strings.Fields(c.do(t, "volume", "ls", "--quiet"))
	if slices.Contains(volumes, "preview-1_data") || !slices.Contains(volumes, "preview-2_data") {
		t.Errorf("after the removal of preview-1, the volumes are %q", volumes)
	}
}
