package released

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
	"github.com/meshswarm/meshswarm/state"
)

// holder is the manager that scripts/release/record-holder.sh has left, with the servers that it talks to.
type holder struct {
	*node
	external releaseddatatest.External
	// notified has a key for each webhook's path that was called, and for each problem, like "over nowhere".
	notified sync.Map
}

// TestReleasedHolder: a manager continues with a release's build cache, sites, snapshots, schedule and webhooks. Its
// keeper stays off: the packages snapshot and cert open the keeper's files.
func TestReleasedHolder(t *testing.T) {
	needEngine(t)
	releaseddatatest.EachSelected(t, "holder", func(t *testing.T, f *releaseddatatest.DataDir) {
		h := &holder{external: f.External(t)}
		serve(t, releaseddatatest.BucketAddr, h.external)
		serve(t, "127.0.0.65:18090", http.HandlerFunc(h.receive))
		// Cache mounts belong to a range of user IDs, and the names of layers show the recorded range.
		ours, _ := filepath.Glob(filepath.Join(f.Dir, "engine", "images", "layers", "*."+userns.Available().Key()))
		lab.ExpectProblem(t, health.CodeNodeDown) // the keeper
		lab.ExpectProblem(t, health.CodeVolumeCopy)
		lab.ExpectProblem(t, health.CodeSiteOpen, "wiki.internal")
		h.node = start(t, f)
		t.Run("build cache", func(t *testing.T) { h.testBuildCache(t, len(ours) > 0) })
		t.Run("sites", h.testSites)
		t.Run("snapshots", h.testSnapshots)
		t.Run("schedule", h.testSchedule)
		t.Run("webhooks", h.testWebhooks)
	})
}

func serve(t *testing.T, addr string, handler http.Handler) {
	t.Helper()
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
}

// testBuildCache: the same build runs no step, and a new step finds the cached files. The age of the cache does not
// matter, because it is pruned only after a build that has added to it.
func (h *holder) testBuildCache(t *testing.T, sameIDs bool) {
	context := h.external.Path("context")
	if out := h.do(t, "build", context); strings.Count(out, "(cached)") != 4 {
		t.Errorf("want four cached steps:\n%s", out)
	}
	got := h.do(t, "build", "--quiet", context) + "\n"
	want := string(h.external.Read(t, "image-id"))
	if got != want {
		t.Errorf("the image is %q, not %q", got, want)
	}
	more := "FROM first\n" + `RUN ["/small", "cat", "/built"]` + "\n"
	if sameIDs {
		more += `RUN --mount=type=cache,target=/cache ["/small", "cat", "/cache/kept"]`
	}
	const file = "context/Dockerfile"
	if err := os.WriteFile(h.external.Path(file), append(h.external.Read(t, file), more...), 0o600); err != nil {
		t.Fatal(err)
	}
	h.do(t, "build", context) // cat fails if its file is missing
}

// testSites: each site has its recorded certificate. The swarm's authority may replace one that is due.
func (h *holder) testSites(t *testing.T) {
	recorded := func(name string) *x509.Certificate { return certificate(t, h.external.Read(t, name)) }
	for _, c := range releaseddatatest.Objects[state.Certificate](t, h.dataDir, "certificate") {
		var got *x509.Certificate
		lab.Eventually(t, time.Minute, "a handshake with "+c.Host, func() error {
			conn, err := tls.DialWithDialer(&net.Dialer{Timeout: 10 * time.Second}, "tcp", "127.0.0.65:18443",
				&tls.Config{ServerName: c.Host, InsecureSkipVerify: true}) // it may have expired
			if err != nil {
				return err
			}
			defer conn.Close()
			got = conn.ConnectionState().PeerCertificates[0]
			return got.VerifyHostname(c.Host) // until the node has the keys, it sends a temporary certificate
		})
		want := recorded("sites/" + c.Host)
		due := c.Source == state.SourceSwarm && (time.Now().After(c.RenewAt) || time.Now().Before(want.NotBefore))
		if renewed := due && got.CheckSignatureFrom(recorded("sites.pem")) == nil; !renewed && !got.Equal(want) {
			t.Errorf("%s has another certificate, from %s", c.Host, got.Issuer)
		}
	}
}

// testSnapshots: the service continues with its volume, new snapshots reach the bucket, and the old ones stay whole.
func (h *holder) testSnapshots(t *testing.T) {
	h.await(t, "second", "exec", "store", "/small", "cat", "/data/note")
	h.do(t, "exec", "store", "/small", "write", "/data/note", "written today")
	h.do(t, "service", "update", "--detach", "--label-add", "meshswarm.volumes.every=5s", "store")
	outside := "--outside=" + h.external.Path("outside.conf")
	h.await(t, "written today", "volume", "export", "files", outside)
	for _, id := range h.external.List(t, "exports") {
		for i, from := range [][]string{nil, {outside}} {
			name := fmt.Sprint(id, "-", i)
			h.do(t, append([]string{"volume", "export", "files", "--snapshot", id, "--output", h.external.Path(name)},
				from...)...)
			h.external.CompareExport(t, id, bytes.NewReader(h.external.Read(t, name)))
		}
	}
}

// testSchedule: the job runs again by itself.
func (h *holder) testSchedule(t *testing.T) {
	services := releaseddatatest.Objects[state.Service](t, h.dataDir, "service")
	job := services[slices.IndexFunc(services, func(s state.Service) bool { return s.Spec.Name == "tick" })]
	c := lab.Connect(t, h.host)
	lab.Eventually(t, time.Minute, "another run", func() error {
		tasks, err := c.TaskList(t.Context(), swarm.TaskListOptions{})
		for _, task := range tasks {
			if task.ServiceID == job.ID && task.JobIteration.Index > job.JobStatus.JobIteration.Index &&
				task.Status.State == swarm.TaskStateComplete {
				return nil
			}
		}
		return fmt.Errorf("%s: %w", h.do(t, "service", "ps", "tick"), lab.ErrOr(err))
	})
}

func (h *holder) receive(_ http.ResponseWriter, r *http.Request) {
	h.notified.Store(r.URL.Path, true)
	var n lab.Notification
	_ = json.NewDecoder(r.Body).Decode(&n) // the ping is plain text
	for _, p := range n.Begun {
		h.notified.Store("begun "+p.Name, true)
	}
	for _, p := range n.Over {
		h.notified.Store("over "+p.Name, true)
	}
}

// testWebhooks: pings continue, and a problem that the release has reported ends without being reported again.
func (h *holder) testWebhooks(t *testing.T) {
	h.do(t, "service", "rm", "nowhere")
	for _, want := range []string{"/alive", "over nowhere"} {
		lab.Eventually(t, time.Minute, want, func() error {
			if _, ok := h.notified.Load(want); !ok {
				return errors.New("it has not arrived")
			}
			return nil
		})
	}
	if _, again := h.notified.Load("begun nowhere"); again {
		t.Error("the problem was reported again")
	}
}
