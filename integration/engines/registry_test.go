package engines

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// privateRegistry is a registry on loopback for the user anna, whose first password is sesame.
type privateRegistry struct {
	*httptest.Server
	env      []string     // R is its address
	trouble  atomic.Int64 // the status of all answers, unless it is 0
	password atomic.Value
}

func newPrivateRegistry(t *testing.T) *privateRegistry {
	r, open := &privateRegistry{}, registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	r.password.Store("sesame")
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if status := r.trouble.Load(); status != 0 {
			w.Header().Set("Retry-After", "3600")
			http.Error(w, "come back tomorrow", int(status))
		} else if user, password, _ := req.BasicAuth(); user != "anna" || password != r.password.Load() {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			http.Error(w, "no such token", http.StatusUnauthorized)
		} else {
			open.ServeHTTP(w, req)
		}
	}))
	t.Cleanup(r.Close)
	r.env = []string{"R=" + r.Listener.Addr().String(), "DOCKER_CONFIG=" + t.TempDir()}
	return r
}

// serveTo gives the registry the same address in the network namespace of an engine.
func (r *privateRegistry) serveTo(t *testing.T, e *engine) {
	path := fmt.Sprintf("/proc/%d/ns/net", e.cmd.Process.Pid)
	if out, err := lab.Command("nsenter", nil, "--net="+path, "ip", "link", "set", "lo", "up"); err != nil {
		t.Fatal(out, err)
	}
	var ln net.Listener
	var g errgroup.Group
	g.Go(func() error {
		runtime.LockOSThread() // the thread ends with the goroutine
		ns, err := os.Open(path)
		if err != nil {
			return err
		}
		defer ns.Close()
		if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
			ln, err = net.Listen("tcp", r.Listener.Addr().String())
		}
		return err
	})
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: ln, Config: &http.Server{Handler: r.Config.Handler}}
	server.Start()
	t.Cleanup(server.Close)
}

// deployWithLogin deploys a private image without tasks, as a CI job does. Only the engine of the first node reaches
// the registry. The function that it returns expects the image on the second node, and then makes the registry fail.
func deployWithLogin(t *testing.T, l *lab.Lab, first *engine) (check func()) {
	r := newPrivateRegistry(t)
	r.serveTo(t, first)
	n := buildNode{env: append(r.env, "BINARY="+l.Binary, "MESHSWARM_HOST="+l.Socket(1), "DOCKER_HOST="+l.Socket(1))}
	files := map[string]string{"compose.yaml": `services: {app: {image: "$R/app:1", scale: 0}}`}
	login := func(password string) {
		r.password.Store(password)
		n.must(t, nil, "echo "+password+" | m login --username anna --password-stdin $R")
	}
	const deploy = "m deploy --detach --with-registry-auth "
	login("job1")
	id := strings.TrimSpace(n.must(t, files, "tar c compose.yaml | docker import - $R/app:1"))
	n.must(t, files, "docker push $R/app:1; docker rmi $R/app:1; "+deploy+"private")
	return func() {
		lab.Eventually(t, time.Minute, "a second copy of the private image", func() error {
			_, err := l.TryDocker(2, "image", "inspect", id)
			return err
		})
		const inspect = "m service inspect private_app"
		before := n.must(t, nil, inspect)
		r.trouble.Store(http.StatusTooManyRequests)
		n.refuses(t, files, deploy+"private", "come back tomorrow")
		r.trouble.Store(0)
		warns := func(want bool) {
			lab.Eventually(t, time.Minute, fmt.Sprint("a warning about the login: ", want), func() error {
				if out, _ := n.try(t, nil, "m status"); !strings.Contains(out, "private_app") ||
					strings.Contains(out, "no such token") != want || strings.Contains(out, "job2") {
					return fmt.Errorf("status says:\n%s", out)
				}
				return nil
			})
		}

		// Managers try a login when it is new, and then rarely. So this one expires before it is sent.
		login("job2")
		r.password.Store("job3")
		n.must(t, files, deploy+"--resolve-image changed private")
		warns(true)
		n.refuses(t, files, "m deploy --detach private", "refuses the login")
		login("job3")
		n.must(t, files, "m deploy --detach private") // the service gets the login that works
		warns(false)
		if after := n.must(t, nil, inspect); after != before {
			t.Errorf("the service has changed from\n%s\nto\n%s", before, after)
		}
		n.must(t, nil, "m stack rm private")
	}
}
