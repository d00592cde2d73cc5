package builds

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const (
	siteDockerfile = "FROM " + images.Shell + `
RUN head -c 8 /dev/urandom >/differs-with-each-build
COPY index.html /www/
CMD ["busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
`
	// siteCompose lacks the lines that name the image, and the port.
	siteCompose = `services:
  web:
    %s
    ports: ["%d:8080"]
    stop_grace_period: 0s
    deploy: {update_config: {monitor: 1ms}}
`
)

// site is a project that serves one page.
type site struct {
	*lab.Lab
	t          *testing.T
	dir, stack string
	port       int
}

func newSite(t *testing.T, l *lab.Lab, stack, image string, port int) site {
	s := site{l, t, t.TempDir(), stack, port}
	put(t, s.dir, "Dockerfile", siteDockerfile)
	put(t, s.dir, "compose.yaml", fmt.Sprintf(siteCompose, image, port))
	return s
}

// run runs a command at a host in the project's directory.
func (s site) run(host, command string) string {
	s.t.Helper()
	return shell(s.t, s.dir, fmt.Sprintf("%s -H %s %s 2>&1", lab.Binary(s.t), host, command))
}

func (s site) deploy(host, flags, wantPage string) string {
	s.t.Helper()
	out := s.run(host, "deploy --wait "+flags+" "+s.stack)
	if page := lab.AnswerOf(s.t, fmt.Sprintf("http://127.0.0.1:%d/", s.port)); page != wantPage {
		s.t.Fatalf("stack %s serves %q, want %q, after\n%s", s.stack, page, wantPage, out)
	}
	return out
}

func (s site) tasks() string {
	return s.On(s.t, 1, "service", "ps", "--quiet", "--filter", "desired-state=running", s.stack+"_web")
}

// TestAnyManager: builds and deploys have the same result, whichever manager answers. Only the first has the base
// image.
func TestAnyManager(t *testing.T) {
	l := lab.NewOn(t, "", 3, 3) // each node has an engine of its own
	l.TolerateRestarts(t)
	(&builder{engine: lab.Connect(t, l.Socket(1))}).load(t, images.Shell)
	l.On(t, 3, "image", "share", images.Shell)
	deployer := filepath.Join(t.TempDir(), "ci.json")
	l.On(t, 1, "access", "add", "--role", "deployer", "--stack", "preview-*", "--output", deployer, "ci")

	t.Run("a tag means its newest build", func(t *testing.T) {
		s := newSite(t, l, "tagged", "image: app", 8081)
		for builder, page := range []string{"one", "two"} {
			put(t, s.dir, "index.html", page)
			s.run(l.Socket(builder+1), "build -t app .")
			s.deploy(l.Socket(1), "", page)
		}
	})

	t.Run("a deploy's build", func(t *testing.T) {
		var requests atomic.Int32
		registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			http.NotFound(w, r)
		}))
		defer registry.Close()
		image := strings.TrimPrefix(registry.URL, "http://") + "/shop/web"
		s := newSite(t, l, "shop", "build: .\n    image: "+image, 8082)
		put(t, s.dir, "index.html", "one")
		s.deploy(l.Socket(2), "--build", "one")
		before := s.tasks()
		if out := s.deploy(l.Socket(3), "--build", "one"); s.tasks() != before {
			t.Errorf("an unchanged deploy through another manager has replaced the task:\n%s", out)
		}
		put(t, s.dir, "index.html", "two")
		s.deploy(l.Socket(3), "--build", "two")
		l.On(t, 1, "stack", "history", "shop")
		if n := requests.Load(); n > 0 {
			t.Errorf("the registry got %d requests for an image that was never pushed", n)
		}

		put(t, s.dir, "index.html", "three")
		s.deploy(l.Socket(1), "", "three")
		if out := s.deploy(l.Socket(1), "", "three"); strings.Contains(out, "Building image") {
			t.Errorf("an unchanged deploy depends on the build cache:\n%s", out)
		}
		l.On(t, 2, "image", "tag", image, "shop:keep")
	})

	t.Run("an edit is all that is uploaded", func(t *testing.T) { testUploads(t, l, deployer) })

	t.Run("a deployer's builds stay with their cache", func(t *testing.T) {
		s := newSite(t, l, "preview-1", "build: .", 0)
		put(t, s.dir, "compose.yaml", "services: {web: {build: ., deploy: {update_config: {monitor: 1ms}}}}")
		put(t, s.dir, "index.html", "one")
		first := lab.AgentOf(t, l.Parents(t)[0])
		l.Disturb()
		check(t, syscall.Kill(first, syscall.SIGSTOP))
		time.AfterFunc(time.Second, func() { _ = syscall.Kill(first, syscall.SIGCONT) }) // the next one has answered
		s.run(deployer, "deploy --build --wait "+s.stack)
		before := s.tasks()
		put(t, s.dir, "README", "no step reads it")
		if out := s.run(deployer, "deploy --build --wait "+s.stack); s.tasks() != before {
			t.Errorf("the build had no cache, and has replaced the task:\n%s", out)
		}
	})
}
