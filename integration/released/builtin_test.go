package released

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestMain(m *testing.M) { lab.Main(m) }

// TestReleasedBuiltin: a node with the built-in engine comes back from the directory that a release has left while its
// containers ran. scripts/release/record-builtin.sh shows what is in it.
func TestReleasedBuiltin(t *testing.T) {
	skiptest.Program(t, "docker", "docker-cli")
	needEngine(t)
	releaseddatatest.EachSelected(t, "builtin", func(t *testing.T, f *releaseddatatest.DataDir) {
		n := start(t, f)
		t.Run("records", n.testRecords)
		t.Run("images", n.testImages)
		t.Run("containers", n.testContainers)
		t.Run("service", n.testService)
		t.Run("people", n.testUsers)
	})
}

func needEngine(t *testing.T) {
	t.Helper()
	if err := userns.Check(); err != nil {
		skiptest.Lacks(t, "the built-in engine needs user namespaces: %v", err)
	}
	if runtime.GOARCH != "amd64" {
		skiptest.Lacks(t, "the recorded images are for amd64")
	}
}

// node is this program on a released directory.
type node struct {
	dataDir       *releaseddatatest.DataDir
	program, host string
}

// start starts the node with the addresses in its directory, which are also those in the access files.
func start(t *testing.T, f *releaseddatatest.DataDir) *node {
	t.Helper()
	f.NeedValidCertificate(t)
	if f.Incomplete != nil {
		skiptest.Lacks(t, "the recorded images need a TMPDIR that supports whiteouts: %v", f.Incomplete)
	}
	return up(t, f)
}

// up runs a node on the directory until the test ends.
func up(t *testing.T, f *releaseddatatest.DataDir, flags ...string) *node {
	t.Helper()
	n := &node{dataDir: f, program: lab.Binary(t), host: "unix://" + filepath.Join(f.Dir, "s")}
	n.do(t, append([]string{"up", "--detach", "--data-dir", f.Dir, "--socket", filepath.Join(f.Dir, "s")}, flags...)...)
	t.Cleanup(func() {
		if log, err := os.ReadFile(filepath.Join(f.Dir, "log")); err == nil && t.Failed() {
			t.Logf("the node's log:\n%s", log)
		}
		n.do(t, "down")
		awaitEnd(t, f.Dir)
		if err := userns.RemoveAll(f.Dir); err != nil { // files may belong to other IDs of the account
			t.Error(err)
		}
	})
	lab.WatchStatus(t, n.host)
	return n
}

// awaitEnd waits for the node's process, which ends a moment after it has closed its socket.
func awaitEnd(t *testing.T, dir string) {
	lock, err := os.Open(filepath.Join(dir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	// The test's context has ended, so lab.Eventually would not wait.
	deadline := time.Now().Add(time.Minute)
	for ; syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the node does not end")
		}
	}
}

func (n *node) do(t *testing.T, args ...string) string {
	t.Helper()
	return output(t, n.program, "MESHSWARM_HOST="+n.host, args)
}

// await repeats a command until it succeeds, and its output contains want.
func (n *node) await(t *testing.T, want string, args ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, fmt.Sprintf("%q from %q", want, args), func() error {
		out, err := lab.Command(n.program, []string{"MESHSWARM_HOST=" + n.host}, args...)
		if err != nil || !strings.Contains(out, want) {
			return fmt.Errorf("%w:\n%.3000s", lab.ErrOr(err), out)
		}
		return nil
	})
}

func (n *node) docker(t *testing.T, args ...string) string {
	t.Helper()
	return output(t, "docker", "DOCKER_HOST="+n.host, args)
}

func output(t *testing.T, program, variable string, args []string) string {
	t.Helper()
	out, err := lab.Command(program, []string{variable}, args...)
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", filepath.Base(program), strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(out)
}

// prints checks the output of a docker command, whose words have no spaces.
func (n *node) prints(t *testing.T, command, want string) {
	t.Helper()
	if got := n.docker(t, strings.Fields(command)...); got != want {
		t.Errorf("docker %s prints %q, not %q", command, got, want)
	}
}

// testRecords: the engine says about its images, volumes and containers what the release has said.
func (n *node) testRecords(t *testing.T) {
	ctx, c := t.Context(), lab.Connect(t, n.host)
	imageList, errImages := c.ImageList(ctx, image.ListOptions{})
	volumeList, errVolumes := c.VolumeList(ctx, volume.ListOptions{})
	containerList, errContainers := c.ContainerList(ctx, container.ListOptions{All: true})
	err := errors.Join(errImages, errVolumes, errContainers)
	if err != nil {
		t.Fatal(err)
	}
	images, volumes, containers := map[string]any{}, map[string]any{}, map[string]any{}
	for _, i := range imageList {
		if images[i.ID], err = c.ImageInspect(ctx, i.ID); err != nil {
			t.Fatal(err)
		}
	}
	for _, v := range volumeList.Volumes {
		volumes[v.Name] = v
	}
	for _, listed := range containerList {
		whole, err := c.ContainerInspect(ctx, listed.ID)
		if err != nil {
			t.Fatal(err)
		}
		name := whole.Name[1:]
		if name == "running" || name == "restarting" || strings.HasPrefix(name, "keeper.") { // these ran
			whole.State, whole.NetworkSettings, whole.RestartCount = nil, nil, 0
		}
		if strings.HasPrefix(name, "keeper.") { // a task shows the host name of its sandbox, as long as that exists
			whole.Config.Hostname = ""
			n.dataDir.Omit("engine containers", name, "Config", "Hostname")
		}
		// 0.2 did not name the file.
		if want := filepath.Join(whole.ID[:12], "etc", "resolv.conf"); !strings.HasSuffix(whole.ResolvConfPath, want) {
			t.Errorf("%s has the ResolvConfPath %q", name, whole.ResolvConfPath)
		}
		if strings.Contains(t.Name(), "/0.2/") {
			whole.ResolvConfPath = ""
		}
		containers[name] = whole
	}
	n.dataDir.Compare(t, "engine images", images)
	n.dataDir.Compare(t, "engine volumes", volumes)
	n.dataDir.Compare(t, "engine containers", containers)
}

// testImages: new containers run from the root file systems, and the layers can be saved and loaded again.
func (n *node) testImages(t *testing.T) {
	const run = "run --rm --network none "
	n.prints(t, run+"released/small cat /layer", "lower")
	n.prints(t, run+"released/layered:1 cat /layer", "upper")
	archive := filepath.Join(t.TempDir(), "images.tar")
	n.docker(t, "save", "--output", archive, "released/small:1", "released/layered:1")
	n.docker(t, "load", "--input", archive)
}

func (n *node) testContainers(t *testing.T) {
	n.prints(t, "start --attach created", "from a container") // from a volume
	n.prints(t, "logs running", "waiting")
	n.prints(t, "wait failed running", "3\n137")
	n.docker(t, "start", "running")
	n.prints(t, "exec running /small cat /data/first", "from the image") // in an anonymous volume
	lab.Eventually(t, time.Minute, "the restart of a container by its policy", func() error {
		if log := n.docker(t, "logs", "restarting"); log != "waiting\nwaiting" {
			return fmt.Errorf("its log is %q", log)
		}
		return nil
	})
	n.docker(t, "rm", "--force", "--volumes", "created", "ended", "failed", "running", "restarting")
}

// testService: a new task replaces the one that ran, and has its volume and the secret.
func (n *node) testService(t *testing.T) {
	var task string
	lab.Eventually(t, time.Minute, "a new task", func() error {
		states := n.do(t, "service", "ps", "keeper", "--format", "{{.CurrentState}}")
		if !strings.HasPrefix(states, "Running") || !strings.Contains(states, "\n") {
			return fmt.Errorf("the tasks are %q", states)
		}
		task = n.docker(t, "ps", "--quiet", "--filter", "name=keeper")
		return nil
	})
	n.prints(t, "exec "+task+" /small cat /data/second", "from a task")
	n.prints(t, "exec "+task+" /small cat /run/secrets/password", "a secret")
}

// accessIsValid reports whether today is within the ten years for which a user's access file was issued.
func (n *node) accessIsValid(t *testing.T, user string) bool {
	data, err := os.ReadFile(n.dataDir.AccessFiles[user])
	if err != nil {
		t.Fatal(err)
	}
	file, err := access.ReadFile(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	cert := certificate(t, file.Cert)
	return time.Now().After(cert.NotBefore) && time.Now().Before(cert.NotAfter)
}

func certificate(t *testing.T, text []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(text)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

// testUsers: each access file allows what it did, and the audit log goes on.
func (n *node) testUsers(t *testing.T) {
	ada := n.dataDir.AccessFiles["ada"]
	if !n.accessIsValid(t, "ada") {
		if out, err := lab.Command(n.program, nil, "--host", ada, "service", "ls"); err == nil {
			t.Errorf("an access file works outside its validity period:\n%s", out)
		}
		return
	}
	// A manager opens the port for users up to a second after it is ready.
	lab.Eventually(t, time.Minute, "the port for users", func() error {
		if out, err := lab.Command(n.program, nil, "--host", ada, "service", "ls"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	for _, c := range []struct {
		user, command, want string
		refused             bool
	}{
		{user: "bob", command: "service ls", want: "keeper"},
		{user: "bob", command: "service logs keeper", want: "waiting"},
		{user: "bob", command: "config rm remote", want: "bob is a viewer", refused: true},
		{user: "eve", command: "service ls", want: "access", refused: true}, // she was removed
		{user: "ada", command: "config rm remote", want: "remote"},
	} {
		args := append([]string{"--host", n.dataDir.AccessFiles[c.user]}, strings.Fields(c.command)...)
		out, err := lab.Command(n.program, nil, args...)
		if (err != nil) != c.refused || !strings.Contains(out, c.want) {
			t.Errorf("%s: %s: %v, want %q in\n%s", c.user, c.command, err, c.want, out)
		}
	}
	log := strings.Join(strings.Fields(n.do(t, "access", "log")), " ")
	_, after, found := strings.Cut(log, "ada 127.0.0.1 builtin config create remote ok")
	if !found || !strings.Contains(after, "ada 127.0.0.1 builtin config remove remote ok") {
		t.Errorf("the audit log lacks the release's entry for ada, or the new one after it: %s", log)
	}
}
