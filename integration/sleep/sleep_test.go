package sleep

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// blog is a swarm of two nodes with the stack of testdata/blog.yaml.
type blog struct {
	swarm
	posts []string
}

// TestSleep runs its steps in order, and ends at the first that fails. Each begins while the stack sleeps.
func TestSleep(t *testing.T) {
	b := &blog{swarm: newSwarm(t, 2, images.Shell)}
	b.On(t, 1, "network", "create", "--driver", "overlay", "shared")
	b.Deploy(t, "--detach", "--name", "other", "--network", "shared", "--init", "--no-resolve-image",
		"--constraint", "node.hostname==node2", images.Shell, "sleep", "inf")
	b.deploy(t, "blog", "integration/sleep/testdata/blog.yaml")

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"a request wakes it", b.site},
		{"a port wakes it", b.port},
		{"another stack wakes it", b.vip},
		{"clients come while it falls asleep", b.lastMoments},
		{"its nodes are upgraded", b.upgrade},
		{"commands wake it", b.commands},
		{"stack stop and start", b.stopAndStart},
	} {
		b.awaitAsleep(t, "blog")
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// nextPost returns a text that the blog has to get once.
func (b *blog) nextPost() string {
	b.posts = append(b.posts, fmt.Sprint("post", len(b.posts)))
	return b.posts[len(b.posts)-1]
}

func (b *blog) post(t *testing.T, node int) {
	t.Helper()
	text := b.nextPost()
	if got := request(node, http.MethodPost, "blog.test", "/cgi-bin/post", text+"\n"); got != "200 hello "+text {
		t.Errorf("node%d answers %q to %s", node, got, text)
	}
}

func (b *blog) wantWokenBy(t *testing.T, cause string) {
	t.Helper()
	if got := b.listed(t, "blog"); !strings.Contains(got, "ago, by "+cause) {
		t.Errorf("stack ls says %q, want that it was woken by %s", got, cause)
	}
}

func (b *blog) site(t *testing.T) {
	if got := request(2, http.MethodGet, "private.test", "/", ""); !strings.HasPrefix(got, "403") {
		t.Errorf("the guard answers %s", got)
	}
	if status := b.On(t, 1, "status"); strings.Contains(status, "error:") || !strings.Contains(status, "(asleep)") {
		t.Errorf("status:\n%s", status)
	}
	if got := b.listed(t, "blog"); got != "asleep" {
		t.Errorf("after a refused request and status, the stack is %s", got)
	}

	b.post(t, 2)
	b.wantWokenBy(t, "a request to blog.test from 127.0.0.")
}

func (b *blog) port(t *testing.T) {
	conn, err := net.Dial("tcp", lab.Addr(2)+":15432")
	check(t, err)
	defer conn.Close()

	check(t, conn.SetDeadline(time.Now().Add(patience)))
	from := bufio.NewReader(conn)
	if greeting, err := from.ReadString('\n'); greeting != "hello\n" {
		t.Fatalf("the greeting is %q, %v", greeting, err)
	}
	b.wantWokenBy(t, "a client of port 15432/tcp")

	// The server says no more, and the connection outlasts the idle time.
	check(t, conn.SetDeadline(time.Now().Add(4*time.Second)))
	if _, err := from.ReadByte(); !strings.Contains(fmt.Sprint(err), "timeout") {
		t.Errorf("the open connection ends with %v", err)
	}
}

func (b *blog) vip(t *testing.T) {
	b.AwaitReplicas(t, patience, "other", "1/1")
	text := b.nextPost()
	got := b.On(t, 1, "exec", "other", "wget", "-qO-", "--post-data", text+"\n", "http://blog_web:8080/cgi-bin/post")
	if strings.TrimSpace(got) != "hello "+text {
		t.Errorf("the answer is %q", got)
	}
	b.wantWokenBy(t, "a connection from other.1.")
}

func (b *blog) lastMoments(t *testing.T) {
	skiptest.NotInCI(t)
	for i := range 20 {
		b.post(t, 1+i%2)
		<-time.After(2*time.Second + time.Duration(i*i-4)*time.Millisecond)
	}
}

func (b *blog) upgrade(t *testing.T) {
	skiptest.NotInCI(t)
	program, err := os.ReadFile(b.Binary)
	check(t, err)
	otherBuild := filepath.Join(t.TempDir(), "meshswarm")
	check(t, os.WriteFile(otherBuild, append(program, 0), 0o755))

	before := b.wokenAt(t)
	b.Disturb()
	b.On(t, 1, "upgrade", "--timeout", patience.String(), "--to", otherBuild)
	if after := b.wokenAt(t); !after.Equal(before) {
		t.Errorf("the upgrade has woken the stack at %v", after)
	}

	b.post(t, 2)
}

func (b *blog) wokenAt(t *testing.T) time.Time {
	t.Helper()
	stats, err := api.New(lab.Connect(t, b.Socket(1))).Stats(t.Context())
	check(t, err)
	return stats.Sleepers["blog"].Woken
}

func (b *blog) commands(t *testing.T) {
	out := b.On(t, 1, "exec", "blog_web", "cat", "/data/posts")
	if got := strings.Fields(out[max(strings.Index(out, "post0"), 0):]); !slices.Equal(got, b.posts) {
		t.Errorf("the blog has got %v, want %v", got, b.posts)
	}

	b.awaitAsleep(t, "blog")
	if got := b.On(t, 1, "run", "blog_web", "sh", "-c", "echo | nc db 5432"); !strings.Contains(got, "hello") {
		t.Errorf("the command gets %q from the database", got)
	}
}

func (b *blog) stopAndStart(t *testing.T) {
	b.On(t, 1, "stack", "stop", "blog")
	lab.Eventually(t, patience, "the node's error", func() error {
		if got := request(1, http.MethodGet, "blog.test", "/", ""); !strings.HasPrefix(got, "503") {
			return fmt.Errorf("it answers %s", got)
		}
		return nil
	})
	if got := b.listed(t, "blog"); got != "stopped" {
		t.Errorf("after a request, the stack is %s", got)
	}

	// The port opens when the node has learned of the start, long before the database listens.
	b.On(t, 1, "stack", "start", "--detach", "blog")
	lab.Eventually(t, patience, "the port", func() error {
		conn, err := net.Dial("tcp", lab.Addr(1)+":15432")
		if err == nil {
			t.Cleanup(func() { _ = conn.Close() })
		}
		return err
	})
	b.post(t, 1)
}

func TestFailedStart(t *testing.T) {
	skiptest.NotInCI(t)
	s := newSwarm(t, 1, images.Shell)
	s.deploy(t, "once", composeFile(t, `
x-sleep: 1s
volumes: {data: {}}
services:
  web:
    image: meshswarm-example/shell:1
    init: true
    command: [sh, -c, "mkdir /data/started || exit 3; exec httpd -f -p 8080"]
    volumes: ["data:/data"]
    x-web: once.test:8080,http
`))
	s.awaitAsleep(t, "once")

	if got := request(1, http.MethodGet, "once.test", "/", ""); !strings.HasPrefix(got, "503") {
		t.Errorf("the answer is %s", got)
	}
	status, _ := s.Run("-H", s.Socket(1), "status") // its output has the error
	if !strings.Contains(status, "error:") || !strings.Contains(status, "non-zero exit (3)") {
		t.Errorf("status:\n%s", status)
	}

	lab.ExpectProblem(t, health.CodeTasksMissing, "once_web")
	lab.ExpectProblem(t, health.CodeSiteFails, "once_web")
	lab.ExpectProblem(t, health.CodeDeployFailed)
}

// PostgreSQL listens before it accepts clients. SIGQUIT makes that time long, because each start has to recover.
func TestPostgresWakes(t *testing.T) {
	skiptest.NotInCI(t)
	lab.Installed(t, "psql", "--version")
	s := newSwarm(t, 2, images.Postgres)
	s.deploy(t, "db", composeFile(t, "x-sleep: 1s\nvolumes: {data: {}}\nservices:\n"+postgres))

	for i := range 5 {
		s.awaitAsleep(t, "db")
		out, err := lab.Command("psql", nil, "-h", lab.Addr(2), "-p", "15432", "-U", "postgres", "-Atq",
			"-c", "create table if not exists t (); insert into t default values; select count(*) from t")
		if err != nil || !strings.HasSuffix(strings.TrimSpace(out), fmt.Sprint(i+1)) {
			t.Fatalf("psql: %v\n%s", err, out)
		}
	}
}

// An SMTP client sends nothing until the server has greeted it, and does not try again.
func TestPostfixWakes(t *testing.T) {
	skiptest.NotInCI(t)
	lab.Installed(t, "curl", "--version")
	s := newSwarm(t, 2, images.Mail)
	s.deploy(t, "mail", composeFile(t, `
x-sleep: 1s
services:
  smtp:
    image: meshswarm-example/mail:1
    command: [sh, -c, "echo smtpd_tls_security_level = none >>/etc/postfix/main.cf; exec sh /postfix"]
    ports: ["12525:25"]
    deploy: {placement: {constraints: [node.hostname == node1]}}
`))
	message := filepath.Join(t.TempDir(), "message")
	check(t, os.WriteFile(message, []byte("Subject: Wake up\r\n\r\nGood morning.\r\n"), 0o644))

	for i := range 4 {
		s.awaitAsleep(t, "mail")
		out, err := lab.Command("curl", nil, "--verbose", "--no-progress-meter", "--noproxy", "*",
			"--mail-from", "ada@example.com", "--mail-rcpt", "bob@example.org", "--upload-file", message,
			"smtp://"+lab.Addr(1+i%2)+":12525")
		if err != nil || !strings.Contains(out, "250 2.0.0 Ok: queued") {
			t.Fatalf("curl: %v\n%s", err, out)
		}
	}
	if got := s.listed(t, "mail"); !strings.Contains(got, "by a client of port 12525/tcp") {
		t.Errorf("stack ls says %q, want that the port has woken it", got)
	}
}

// postgres is the service db, with the volume data and no health check.
const postgres = `  db:
    image: meshswarm-example/postgres:1
    user: postgres
    stop_signal: SIGQUIT
    ports: ["15432:5432"]
    volumes: ["data:/data"]
    command:
      - sh
      - -c
      - |
        [ -d /data/db ] || { initdb -N -A trust /data/db && echo 'host all all all trust' >>/data/db/pg_hba.conf; }
        exec postgres -D /data/db -h '*' -k /tmp -c shared_buffers=16MB
`

// TestStartWithInternalPort: a task waits for the ports of its predecessor, although it publishes none. The check of
// `status` at the end finds no warning about that.
func TestStartWithInternalPort(t *testing.T) {
	skiptest.NotInCI(t)
	s := newSwarm(t, 1, images.Shell)
	s.deploy(t, "cache", composeFile(t, `
services:
  db:
    image: meshswarm-example/shell:1
    init: true
    command: httpd -f -p 6379
    healthcheck: {test: "nc 127.0.0.1 6379 </dev/null", interval: 1s}
`))
	s.AwaitReplicas(t, time.Minute, "cache_db", "1/1")

	s.On(t, 1, "stack", "stop", "cache")
	s.On(t, 1, "stack", "start", "cache")
	s.AwaitReplicas(t, time.Minute, "cache_db", "1/1")
}
