package sleep

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/netstack/gate"
	"github.com/meshswarm/meshswarm/state"
)

// monitor requests /health of a host at node1, and returns "STATUS PHASE" or the error. The phase is the node's header.
func monitor(host string) string {
	r, err := http.NewRequest(http.MethodGet, "http://"+lab.Addr(1)+":"+lab.HTTPPort+"/health", nil)
	if err != nil {
		return err.Error()
	}
	r.Host = host

	resp, err := once.Do(r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	return strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", resp.Header.Get("X-Meshswarm-Sleep")))
}

func awaitMonitor(t *testing.T, want string) {
	t.Helper()
	lab.Eventually(t, patience, "the monitor gets "+want, func() error {
		if got := monitor("wiki.test"); got != want {
			return fmt.Errorf("it gets %s", got)
		}
		return nil
	})
}

// watchWiki runs a monitor until stop is called, which fails the test if it has seen anything but status 200.
func watchWiki(t *testing.T) (stop func()) {
	stopping, failure := make(chan struct{}), make(chan string, 1)
	go func() {
		defer close(failure)
		for {
			if got := monitor("wiki.test"); !strings.HasPrefix(got, "200") {
				failure <- got
				return
			}
			select {
			case <-stopping:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()

	return func() {
		close(stopping)
		if got, hasFailed := <-failure; hasFailed {
			t.Errorf("the monitor gets %s", got)
		}
	}
}

func TestMonitorLetsAStackSleep(t *testing.T) {
	skiptest.NotInCI(t)
	s := newSwarm(t, 2, images.Shell)
	s.deploy(t, "wiki", composeFile(t, `
x-sleep: 3s
volumes: {data: {}}
services:
  web:
    image: meshswarm-example/shell:1
    init: true
    command: [sh, -c, "echo wiki | tee /tmp/health >/tmp/index.html; sleep 1; exec httpd -f -p 8080 -h /tmp"]
    x-web:
      - wiki.test:8080,http,public
      - {host: wiki.test, path: /health, port: 8080, http: true, passive: true}
      - private.test:8080,http,allow=192.0.2.1
      - private.test/health:8080,http,passive
  db:
    image: meshswarm-example/shell:1
    init: true
    command: sleep inf
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname == node2]}}
`))
	s.awaitAsleep(t, "wiki")

	stop := watchWiki(t)
	if got := monitor("private.test"); got != "403" {
		t.Errorf("the inherited guard answers %s", got)
	}
	if got := request(1, http.MethodGet, "wiki.test", "/", ""); got != "200 wiki" {
		t.Errorf("a visitor gets %s", got)
	}
	s.awaitAsleep(t, "wiki")
	stop()

	s.On(t, 1, "node", "update", "--availability", "pause", "node2")
	awaitMonitor(t, "503 asleep")
	s.On(t, 1, "node", "update", "--availability", "active", "node2")
	awaitMonitor(t, "200 asleep")
	if got := s.listed(t, "wiki"); !strings.HasPrefix(got, "asleep") || strings.Contains(got, "/health") {
		t.Errorf("stack ls says %q", got)
	}

	s.On(t, 1, "stack", "stop", "wiki")
	awaitMonitor(t, "503")
}

func TestStuckServiceDelaysNobodyElse(t *testing.T) {
	skiptest.NotInCI(t)
	s := newSwarm(t, 2, images.Shell)
	s.deploy(t, "shop", "integration/sleep/testdata/siblings.yaml")
	s.awaitAsleep(t, "shop")

	wantWaking := func(client string) {
		stats, err := api.New(lab.Connect(t, s.Socket(1))).Stats(t.Context())
		check(t, err)
		if stats.Sleepers["shop"].Phase != state.SleepWaking {
			t.Errorf("%s has waited for the stuck service", client)
		}
	}

	if got := request(1, http.MethodGet, "shop.test", "/cgi-bin/page", ""); got != "200 me hello ok ok" {
		t.Errorf("the first visitor gets %q", got)
	}
	wantWaking("the visitor")

	s.On(t, 1, "stack", "stop", "shop")
	s.On(t, 1, "stack", "start", "--detach", "shop")
	s.On(t, 1, "service", "run", "shop_dump")
	wantWaking("the job")

	s.On(t, 1, "stack", "stop", "shop")
}

func TestClientsThatHaveLeftLockNobodyOut(t *testing.T) {
	skiptest.NotInCI(t)
	s := newSwarm(t, 1, images.Shell)
	s.deploy(t, "echo", composeFile(t, `
x-sleep: 1s
volumes: {data: {}}
services:
  server:
    image: meshswarm-example/shell:1
    init: true
    command: [sh, -c, "mkdir /data/started || sleep 15; echo hello >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
    volumes: ["data:/data"]
    ports: ["18080:8080"]
`))
	s.awaitAsleep(t, "echo")

	const get = "GET / HTTP/1.0\r\n\r\n"
	send := func(text string) *net.TCPConn {
		conn, err := net.Dial("tcp", lab.Addr(1)+":18080")
		check(t, err)
		t.Cleanup(func() { _ = conn.Close() })

		check(t, conn.SetDeadline(time.Now().Add(patience)))
		_, err = io.WriteString(conn, text)
		check(t, err)
		return conn.(*net.TCPConn)
	}

	halfClosed := send(get)
	check(t, halfClosed.CloseWrite())
	for range gate.MaxWaiting + 100 {
		check(t, send("").Close())
	}
	clients := []*net.TCPConn{halfClosed, send(get), send(get), send(get)}

	for i, conn := range clients {
		if got, err := io.ReadAll(conn); !strings.HasSuffix(string(got), "hello\n") {
			t.Errorf("client %d gets %q, %v", i, got, err)
		}
		_ = conn.Close()
	}
	s.awaitAsleep(t, "echo")
}
