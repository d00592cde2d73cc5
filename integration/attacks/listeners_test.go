package attacks

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/secrets"
)

// maxGrowth is how much more memory a node may use while thousands of connections are open to its listeners, in KiB.
// Without limits, it would be hundreds of MiB.
const maxGrowth = 192 << 10

// TestListeners: idle connections, endless headers and bodies, and garbage at every listener of a manager cost it
// little memory, and other clients are served meanwhile.
func TestListeners(t *testing.T) {
	l := lab.New(t, 2, 1, "--metrics")
	l.DetectFailures(t)
	l.Deploy(t, "--name", "web", "--replicas", "2", "--publish", "8080:8080", images.Probe)
	file := filepath.Join(t.TempDir(), "ada.access")
	l.On(t, 1, "access", "add", "--role", "viewer", "--output", file, "ada")
	pid := l.Agents(t)[0]
	memory := func() int { return lab.ProcKiB(t, fmt.Sprintf("/proc/%d/status", pid), "VmRSS:") }
	before := memory()

	control, metrics, published := lab.Addr(1)+":2377", lab.Addr(1)+":9464", lab.Addr(1)+":8080"
	socket := strings.TrimPrefix(l.Socket(1), "unix://")
	lab.AnswerOf(t, "http://"+published)
	s := attack{t: t}
	defer s.end()
	users := lab.Addr(1) + ":2378"
	s.garbage("tcp", control, metrics, published, users)
	s.garbage("udp", lab.Addr(1)+":4789")
	s.garbage("unix", socket)
	s.bodies(s.anonymous("https://"+control+"/v1/join"), s.anonymous("https://"+control+"/v1/session"),
		target{"http://" + metrics + "/metrics", http.DefaultTransport},
		s.local(socket, "/v1.41/services/create"), s.local(socket, "/swarm/init"))

	// 9,000 connections from a hundred addresses to the control port, and fewer to the others. All stay open.
	room := descriptors(t)
	s.hold("tcp", control, room*9/13, "")
	s.hold("tcp", users, room/13, "")
	s.hold("tcp", metrics, room/13, "GET /metrics HTTP/1.1\r\nHost: x\r\nX-")
	s.hold("tcp", published, room/13, "")
	s.hold("unix", socket, room/13, "POST /v1.41/services/create HTTP/1.1\r\nHost: x\r\nX-")
	t.Logf("%d connections are open", len(s.held))

	if out := l.On(t, 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}"); strings.Count(out, "Ready") != 2 {
		t.Errorf("during the attack:\n%s", out)
	}
	if out, err := l.Run("-H", file, "service", "ls"); err != nil {
		t.Errorf("a viewer: %v\n%s", err, out)
	}
	for range 5 {
		if _, err := lab.Fetch("http://"+published, time.Minute); err != nil {
			t.Errorf("published port: %v", err)
		}
	}
	text, err := lab.Fetch("http://"+metrics+"/metrics", time.Minute)
	if err != nil || !strings.Contains(text, `meshswarm_rpc_refused_total{reason="anonymous"}`) {
		t.Errorf("metrics: %v\n%s", err, text)
	}
	if out, err := l.Run("lab", "up", "--dir", l.Dir, "--nodes", "3"); err != nil {
		t.Errorf("join of a third node: %v\n%s", err, out)
	}
	l.Nodes = 3
	during := memory()
	t.Logf("memory before %d KiB, during the attack %d KiB", before, during)
	if during-before > maxGrowth {
		t.Errorf("the attack takes %d KiB, at most %d", during-before, maxGrowth)
	}
}

// descriptors returns how many connections this process may open, at most 13,000.
func descriptors(t *testing.T) int {
	t.Helper()
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	return int(min(limit.Cur-min(limit.Cur/2, 1000), 13000))
}

// attack holds connections to a node's listeners, and sends them bad input.
type attack struct {
	t    *testing.T
	held []net.Conn
	by   []*http.Transport
}

func (s *attack) end() {
	for _, c := range s.held {
		c.Close()
	}
	for _, t := range s.by {
		t.CloseIdleConnections()
	}
}

// target is a URL that gets bodies, and the transport to it.
type target struct {
	url string
	by  http.RoundTripper
}

func (s *attack) through(url string, t *http.Transport) target {
	s.by = append(s.by, t)
	return target{url, t}
}

func (s *attack) anonymous(url string) target {
	return s.through(url, &http.Transport{TLSClientConfig: secrets.UnverifiedTLS("h2"), ForceAttemptHTTP2: true})
}

func (s *attack) local(socket, path string) target {
	return s.through("http://docker"+path,
		&http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}})
}

// hold opens n connections, sends the beginning of a message on each, and keeps them open.
func (s *attack) hold(network, addr string, n int, text string) {
	s.t.Helper()
	failed := 0
	for i := range n {
		d := net.Dialer{Timeout: 10 * time.Second}
		if network == "tcp" {
			d.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 1, 0, byte(i%100+1))}
		}
		c, err := d.Dial(network, addr)
		if err != nil {
			failed++
			continue
		}
		_, _ = io.WriteString(c, text) // the listener may have closed it already
		s.held = append(s.held, c)
	}
	if failed > n/2 {
		s.t.Errorf("%d of %d connections to %s failed: this is no attack", failed, n, addr)
	}
}

// garbage sends texts that are not the beginning of any protocol of ours.
func (s *attack) garbage(network string, addrs ...string) {
	junk := make([]byte, 64<<10)
	if _, err := rand.Read(junk); err != nil {
		s.t.Fatal(err)
	}
	texts := [][]byte{junk, make([]byte, 1<<10), []byte("\x16\x03\x01\xff\xff\x01"), []byte("GET / HTTP/0.9\r\n\r\n"),
		[]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), {}}
	for _, addr := range addrs {
		for _, text := range texts {
			c, err := net.Dial(network, addr)
			if err != nil {
				s.t.Errorf("%s: %v", addr, err)
				continue
			}
			for chunk := range chunks(text, 1200) {
				_, _ = c.Write(chunk)
			}
			c.Close()
		}
	}
}

func chunks(b []byte, n int) func(yield func([]byte) bool) {
	return func(yield func([]byte) bool) {
		for ; len(b) > n; b = b[n:] {
			if !yield(b[:n]) {
				return
			}
		}
		yield(b)
	}
}

// bodies sends a GiB to each target, several times at once. A target that accepts all of it has no limit.
func (s *attack) bodies(targets ...target) {
	var all sync.WaitGroup
	for _, to := range targets {
		for range 10 {
			all.Go(func() {
				body := &gibibyte{}
				req, err := http.NewRequest(http.MethodPost, to.url, body)
				if err != nil {
					s.t.Error(err)
					return
				}
				req.Header.Set("Content-Type", "application/json")
				resp, err := to.by.RoundTrip(req)
				if err == nil {
					defer resp.Body.Close()
					if resp.StatusCode < 400 {
						s.t.Errorf("%s took a GiB: %s", to.url, resp.Status)
					}
				}
				if n := body.size(); n >= 64<<20 {
					s.t.Errorf("%s read %d MiB", to.url, n>>20)
				}
			})
		}
	}
	all.Wait()
}

// gibibyte is a request body that begins like JSON.
type gibibyte struct {
	mu   sync.Mutex
	read int
	shut bool
}

func (g *gibibyte) Read(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shut {
		return 0, errors.New("body was closed")
	}
	if g.read >= 1<<30 {
		return 0, io.EOF
	}
	copy(p, bytes.Repeat([]byte{'['}, len(p)))
	if g.read == 0 {
		copy(p, `{"Name":"`)
	}
	g.read += len(p)
	return len(p), nil
}

func (g *gibibyte) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.shut = true
	return nil
}

func (g *gibibyte) size() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.read
}
