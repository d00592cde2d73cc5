package released

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/state"
)

const (
	heirAddr = "127.0.0.70"
	// webPort is the port of plain HTTP.
	webPort = "18081"
	// heirStore is the directory of the swarm's off-site store, among the external files.
	heirStore = "buckets/copies/swarm/five"
)

// heir is the manager that scripts/release/record-heir.sh has left.
type heir struct {
	*node
	external releaseddatatest.External
	// offSite is the flag that names the bucket.
	offSite string
	// indexReads counts the downloads of the pack index.
	indexReads atomic.Int32
}

// TestReleasedHeir: a manager continues with a release's guards, sleeping stack, certificates for tasks, backups in
// place and generation.
func TestReleasedHeir(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "heir", func(t *testing.T, f *releaseddatatest.DataDir) {
		h := &heir{external: f.External(t)}
		h.offSite = "--outside=" + h.external.Path("heir/outside.conf")
		serve(t, releaseddatatest.BucketAddr, http.HandlerFunc(h.serveBucket))
		backups := h.glob(t, "backups/*/*")

		// Only the node's record of its volumes says that this one was there.
		till := filepath.Join(f.Dir, "engine", "volumes", "annex_till")
		if err := os.Rename(till, filepath.Join(f.Dir, "till")); err != nil {
			t.Fatal(err)
		}

		lab.ExpectProblem(t, health.CodeBackupGap)
		lab.ExpectProblem(t, health.CodeVolumeCopy) // the path of annex_gallery is gone
		lab.ExpectProblem(t, health.CodeSiteOpen, "idle.internal")
		lab.ExpectProblem(t, health.CodeMachinePort, "inn_desk")
		lab.ExpectProblem(t, health.CodeTasksMissing, "annex_gallery", "annex_till", "guest-2_gate")
		h.node = start(t, f)
		t.Run("logs", h.testLogs)
		t.Run("volumes", h.testVolumes)
		t.Run("sleeping stack", h.testSleep)
		t.Run("guards", h.testGuards)
		t.Run("allow by pool", h.testPool)
		t.Run("ports of the machine", h.testMachine)
		t.Run("certificate for tasks", h.testCertificate)
		t.Run("limited tmpfs", h.testTmpfs)
		t.Run("rotated content", h.testRotated)
		t.Run("kept host name", h.testHostname)
		t.Run("vanished volume", h.testVanished)
		t.Run("backups in place", h.testInPlace)
		t.Run("generation", func(t *testing.T) { h.testGeneration(t, backups) })
	})
}

func (h *heir) serveBucket(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/index/") {
		h.indexReads.Add(1)
	}
	h.external.ServeHTTP(w, r)
}

// glob returns the paths of the store's objects that match a pattern. There must be at least one.
func (h *heir) glob(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(h.external.Path(heirStore + "/" + pattern))
	if len(paths) == 0 {
		t.Fatalf("the store has no %s: %v", pattern, err)
	}
	return paths
}

func (h *heir) cluster(t *testing.T) *state.Cluster {
	t.Helper()
	return &releaseddatatest.Objects[state.Cluster](t, h.dataDir, "cluster")[0]
}

// inDesk runs the image's program in the task of inn_desk.
func (h *heir) inDesk(args ...string) (string, error) {
	return lab.Command(h.program, nil, append([]string{"--host", h.host, "exec", "inn_desk", "/small"}, args...)...)
}

// testLogs: a refused request has its port, and a container's line has its attributes.
func (h *heir) testLogs(t *testing.T) {
	t.Setenv("TZ", "UTC")
	h.await(t, string(h.external.Read(t, "heir/requests")), "web", "logs", "deaf.internal")
	h.await(t, `"Port":8081`, "web", "logs", "--format", "json", "deaf.internal")
	h.prints(t, "logs --details tagged", "room=7,tag=porter lower")
}

// testVolumes: new tasks have the files of each kind of volume.
func (h *heir) testVolumes(t *testing.T) {
	for _, file := range []struct{ service, path, want string }{
		{"inn_desk", "/guests/first", "in a named volume"},
		{"inn_desk", "/notes/first", "in an unnamed volume"},
		{"inn_front", "/var/cache/front/page", "in a cache"},
		{"inn_spool", "/spool/first", "in a node's own volume"},
	} {
		h.await(t, file.want, "exec", file.service, "/small", "cat", file.path)
	}
}

// statusOf requests a URL of a site. Unless client is empty, the request seems to come from there through a proxy.
func statusOf(t *testing.T, url, client string) (int, error) {
	host, path, _ := strings.Cut(url, "/")
	target := "http://" + net.JoinHostPort(heirAddr, webPort) + "/" + path
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
	if err != nil {
		return 0, err
	}
	request.Host = host
	if client != "" {
		request.Header.Set("X-Forwarded-For", client)
	}

	transport := &http.Transport{DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return 0, err
	}
	return response.StatusCode, response.Body.Close()
}

// testSleep: the stack has stayed asleep, and its first request waits for it.
func (h *heir) testSleep(t *testing.T) {
	if got := h.do(t, "service", "ps", "--quiet", "--filter", "desired-state=running", "guest-1_app"); got != "" {
		t.Errorf("the sleeping stack has the tasks %q", got)
	}
	h.await(t, "a request to guest.internal", "status") // what has woken it under the release

	if got, err := statusOf(t, "guest.internal", ""); got != http.StatusNoContent {
		t.Errorf("the first request gets status %d, want the task's 204: %v", got, err)
	}
}

// testGuards: each route admits the clients that it did.
func (h *heir) testGuards(t *testing.T) {
	const public = "203.0.113.9"
	for _, c := range []struct {
		name, url, client string
		want              int
	}{
		{"a public path", "inn.internal/hooks", public, http.StatusNoContent},
		{"a guarded site", "inn.internal", "", http.StatusForbidden},
		{"a path that inherits the guard", "inn.internal/api", "", http.StatusForbidden},
		{"a private client of a private domain", "lobby.internal", "", http.StatusNoContent},
		{"a public client of a private domain", "lobby.internal", public, http.StatusForbidden},
		{"an open route", "idle.internal", public, http.StatusPermanentRedirect},
	} {
		lab.Eventually(t, time.Minute, c.name, func() error {
			if got, err := statusOf(t, c.url, c.client); got != c.want {
				return fmt.Errorf("%s has status %d, want %d: %w", c.url, got, c.want, lab.ErrOr(err))
			}
			return nil
		})
	}
}

// testPool: a task's address is in both sites' subnets, but only the subnet within the swarm's pool admits it.
func (h *heir) testPool(t *testing.T) {
	gateway := h.do(t, "network", "inspect", "--format", "{{(index .IPAM.Config 0).Gateway}}", "inn_default")
	for host, want := range map[string]string{"staff.internal": "HTTP/1.1 204", "office.internal": "HTTP/1.1 403"} {
		request := "GET / HTTP/1.1\r\nHost: " + host + "\r\n\r\n"
		h.await(t, want, "exec", "inn_desk", "/small", "ask", gateway, webPort, request)
	}
}

// testMachine: of two services, only the one that names its machine reaches a server there.
func (h *heir) testMachine(t *testing.T) {
	const port = "18093"
	host := machineAddr(t)
	serve(t, net.JoinHostPort(host, port), http.NotFoundHandler())

	h.do(t, "exec", "inn_front", "/small", "dial", host, port)
	if _, err := h.inDesk("dial", host, port); err == nil {
		t.Error("a task has reached a port of its machine, which its service does not name")
	}
	h.await(t, port, "service", "explain", "inn_desk")
}

// testCertificate: a new task has the recorded certificate with its key. The swarm's authority may replace one that is
// due.
func (h *heir) testCertificate(t *testing.T) {
	all := releaseddatatest.Objects[state.Certificate](t, h.dataDir, "certificate")
	stored := all[slices.IndexFunc(all, func(c state.Certificate) bool { return c.Host == "desk.internal" })]
	want := certificate(t, h.external.Read(t, "heir/desk.crt"))
	authority := certificate(t, h.external.Read(t, "heir/sites.pem"))
	isDue := time.Now().After(stored.RenewAt) || time.Now().Before(want.NotBefore)

	lab.Eventually(t, time.Minute, "the task's certificate", func() error {
		chain, errChain := h.inDesk("cat", "/tls/desk.crt")
		key, errKey := h.inDesk("cat", "/tls/desk.key")
		pair, errPair := tls.X509KeyPair([]byte(chain), []byte(key))
		switch err := errors.Join(errChain, errKey, errPair); {
		case err != nil:
			return err
		case isDue:
			return errors.Join(pair.Leaf.CheckSignatureFrom(authority), pair.Leaf.VerifyHostname(stored.Host))
		case !pair.Leaf.Equal(want):
			return fmt.Errorf("the task has another one, valid from %s", pair.Leaf.NotBefore)
		}
		return nil
	})
}

// testTmpfs: the volume in memory has its limit of 64 KiB.
func (h *heir) testTmpfs(t *testing.T) {
	h.do(t, "exec", "inn_desk", "/small", "write", "/memory/first", strings.Repeat("x", 64<<10))
	if _, err := h.inDesk("write", "/memory/second", "x"); err == nil {
		t.Error("the full volume has taken another file")
	}
}

// testRotated: a deploy of the unchanged project does not bring back the content that a rotation has replaced.
func (h *heir) testRotated(t *testing.T) {
	for _, s := range releaseddatatest.Objects[state.Secret](t, h.dataDir, "secret") {
		if slices.Equal(s.Spec.Data, h.external.Read(t, "heir/inn/pin")) {
			h.do(t, "secret", "rm", s.Spec.Name) // then only the swarm's record knows the content
		}
	}

	// The project of 0.7 needs the changelog's step for a site on a guarded port.
	const lobby = "- lobby.internal:8080,http"
	file := h.external.Path("heir/inn/compose.yaml")
	text := strings.Replace(string(h.external.Read(t, "heir/inn/compose.yaml")), lobby, lobby+",allow=127.0.0.0/8", 1)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	h.deployUnchanged(t, file, "inn")
	h.await(t, "the second pin", "exec", "inn_front", "/small", "cat", "/run/secrets/pin")
}

// testHostname: a service that was removed gets the host name of its last task again.
func (h *heir) testHostname(t *testing.T) {
	want := h.cluster(t).KeptHostname("blog_app", state.Place{Slot: 1})
	if want == "" {
		t.Fatal("the release has kept no host name")
	}

	h.do(t, "service", "create", "--detach", "--name", "blog_app", "--label", state.LabelStack+"=blog",
		"--stop-signal", "KILL", "--no-resolve-image", "released/small:1", "wait")
	h.await(t, want, "exec", "blog_app", "/small", "cat", "/etc/hostname")
}

// testVanished: the task does not start with an empty volume.
func (h *heir) testVanished(t *testing.T) {
	h.await(t, "annex_till, which had data and has vanished", "service", "ps", "--no-trunc", "annex_till")
}

// testInPlace: the bucket has a node's own volume, an unnamed one, and a path of the machine. The path's restore takes
// its tables from the pack index.
func (h *heir) testInPlace(t *testing.T) {
	h.await(t, "in a node's own volume", "volume", "export", "inn_spool", h.offSite)

	var path string
	for _, set := range releaseddatatest.Objects[state.VolumeSet](t, h.dataDir, "volumeset") {
		for _, name := range set.Volumes {
			switch {
			case set.Paths[name] != "":
				path = set.Paths[name]
			case strings.HasPrefix(name, "inn_desk.1.unnamed-"):
				h.await(t, "in an unnamed volume", "volume", "export", name, h.offSite)
			}
		}
	}

	// The path is gone with the machine that has recorded it. The scheduler or the node notices that first, and makes
	// the task wait.
	h.await(t, path, "service", "ps", "--no-trunc", "--filter", "desired-state=running", "--format", "{{.Error}}",
		"annex_gallery")
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("an empty %s has replaced the data: %v", path, err)
	}

	before := h.indexReads.Load()
	restored := filepath.Join(t.TempDir(), "media")
	h.do(t, "volume", "restore", path, h.offSite, "--as", restored)
	if h.indexReads.Load() == before {
		t.Error("the restore has not read the pack index")
	}

	for _, name := range []string{"1", "2", "3", "4", "5"} {
		if got, err := os.ReadFile(filepath.Join(restored, name)); string(got) != "picture "+name {
			t.Errorf("the restored file %s has %q: %v", name, got, err)
		}
	}
}

// testGeneration: the swarm still owns its store, and continues the backups of its generation. Those of the swarm that
// it has replaced stay.
func (h *heir) testGeneration(t *testing.T, recorded []string) {
	generation := h.cluster(t).Generation()
	lab.Eventually(t, time.Minute, "a new backup", func() error {
		isNew := func(path string) bool { return !slices.Contains(recorded, path) }
		if !slices.ContainsFunc(h.glob(t, "backups/*-"+generation+"/*"), isNew) {
			return errors.New("the generation has only those of the release")
		}
		return nil
	})

	if claims := h.glob(t, "generations/*/*"); len(claims) != 1 || filepath.Base(claims[0]) != generation {
		t.Errorf("the store has the claims %q, want only %s", claims, generation)
	}

	list := h.do(t, "restore", "--backup", "list", h.offSite, "--passphrase-file", h.external.Path("heir/backup.key"))
	if got := strings.Count(list, "replaced"); got != 1 {
		t.Errorf("%d backups are marked as replaced, want the former swarm's one:\n%s", got, list)
	}
}
