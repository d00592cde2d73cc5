package traffic

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// siteStack has one task of app, on the worker, in a network that leads nowhere. It admits the clients of caller.
const siteStack = `services:
  app:
    image: ` + images.Site + `
    stop_grace_period: 0s
    networks: [inside]
    deploy: {placement: {constraints: [node.role == worker]}}
    x-web:
      - app.test:8080,log,public
      - app.test/private:8080,strip,auth=users
      - app.test/metrics,status=404
      - small.test:8080,http,max-body=4,public
      - rpc.test:8080,h2c,public
      - plain.test:8080,http,auth=users
      - www.app.test,redirect=app.test
  caller:
    image: ` + images.Site + `
    stop_grace_period: 0s
    x-web: {host: caller.test, port: 8080, http: true, auth_url: "http://app:8080/who"}
networks:
  inside: {internal: true}
secrets:
  users: {file: users}
`

const healthPath = "/.well-known/meshswarm/health"

// sites is a manager, which has the keys, and a worker, which has the task.
type sites struct {
	*lab.Lab
	dir    string
	secure *tls.Config
}

// TestSites: real clients reach a service without a published port, through the node of its task and through another.
func TestSites(t *testing.T) {
	lab.Installed(t, "curl", "--version")
	s := &sites{Lab: lab.NewOwn(t, 2, 1, images.Site), dir: t.TempDir()}
	s.DetectFailures(t)
	s.UseWebPorts(t, "--web-proxy-protocol-from", "127.0.0.8")
	s.write(t, "compose.yaml", siteStack)
	if out := s.deploy(t, "first"); !strings.Contains(out, "shop_app is at https://app.test:8343/private\n") {
		t.Errorf("deploy names no address:\n%s", out)
	}
	var ca string
	ca, s.secure = s.SiteCA(t)
	s.write(t, "ca.pem", ca)
	for i := 1; i <= s.Nodes; i++ {
		s.curl(t, i, " 127.0.0.9 https\n200 2", "--interface", "127.0.0.9", "https://app.test:8343/who")
		s.curl(t, i, "https\n200 1.1", "--http1.1", "--location", "http://www.app.test:8380/who")
		s.curl(t, i, "Unauthorized\n401 2", "https://app.test:8343/private/who")
		s.curl(t, i, "https\n200 2", "--user", "ada:first", "https://app.test:8343/private/who")
		s.curl(t, i, "Bad Request\n400 2", "https://app.test:8343/PRIVATE/who")
		s.curl(t, i, "404 Not Found\n404 2", "https://app.test:8343/metrics")
		s.curl(t, i, "413 1.1", "--header", "Transfer-Encoding: chunked", "--data", "large",
			"http://small.test:8380/upload")
		s.curl(t, i, "https\n200 2", "https://rpc.test:8343/who")
		s.curl(t, i, "https\n200 2", "--interface", "127.0.0.8", "--haproxy-protocol", "https://app.test:8343/who")
		s.curl(t, i, "OK\n200 2", "--insecure", "https://"+lab.Addr(i)+":8343"+healthPath)
		t.Run(fmt.Sprint("WebSocket at node", i), func(t *testing.T) { s.webSocket(t, i) })
		t.Run(fmt.Sprint("gRPC at node", i), func(t *testing.T) { s.gRPC(t, i) })
		t.Run(fmt.Sprint("events and uploads at node", i), func(t *testing.T) { s.streams(t, i) })
	}
	s.curl(t, 1, " http\n200 1.1", "http://caller.test:8380/self")
	t.Run("Chromium", s.browser)
	t.Run("log and metrics", s.seen)
	t.Run("refusals", s.refusals)
	t.Run("a rate limit", s.rateLimit)
	t.Run("address records", s.records)
	t.Run("programs", s.programs)
	t.Run("a port that is taken", s.takenPort)
	t.Run("a load balancer without the PROXY protocol", s.refusedBalancer)

	s.deploy(t, "second") // another password needs no new task
	s.curl(t, 2, "http\n200 1.1", "--user", "ada:second", "http://plain.test:8380/who")
	s.curl(t, 2, "401 1.1", "--user", "ada:first", "http://plain.test:8380/who")
	s.Docker(t, 1, "service", "create", "--detach", "--no-resolve-image", "--name", "none", "--replicas", "0",
		"--label", "meshswarm.web=none.test:80,http", images.Site)
	s.curl(t, 2, "503 Service Unavailable\n503 1.1", "http://none.test:8380/")
	t.Run("recorded requests", s.recorded)
	if out := s.On(t, 1, "service", "ps", "--quiet", "shop_app"); len(strings.Fields(out)) != 1 {
		t.Errorf("the service has had these tasks:\n%s", out)
	}

	s.Control(t, "kill", "node1", "node2")
	s.Control(t, "start", "node2")
	s.curl(t, 2, "http\n200 1.1", "--user", "ada:second", "http://plain.test:8380/who")
	s.curl(t, 2, "503 1.1", "http://app.test:8380"+healthPath) // no node has the keys
	s.curl(t, 2, "200 1.1", "http://plain.test:8380"+healthPath)
	s.Control(t, "start", "node1")
	s.curl(t, 2, "https\n200 2", "https://app.test:8343/who")
	s.NodesAre(t, 1, "node1 Ready Reachable", "node2 Ready ")

	s.On(t, 1, "service", "rm", "none", "shop_app", "shop_caller")
	s.curl(t, 1, "000 0", "http://app.test:8380/") // without sites the ports close
}

func (s *sites) write(t testing.TB, name, text string) string {
	t.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(s.dir, name)
}

func (s *sites) deploy(t *testing.T, password string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	s.write(t, "users", "ada:"+string(hash)+"\n")
	return s.On(t, 1, "deploy", "--wait", "--resolve-image", "never",
		"--compose-file", filepath.Join(s.dir, "compose.yaml"), "shop")
}

// curl waits until the body, the status and the version of HTTP end as wanted.
func (s *sites) curl(t *testing.T, node int, want string, args ...string) {
	t.Helper()
	args = append([]string{"--silent", "--show-error", "--noproxy", "*", "--max-time", "20",
		"--cacert", filepath.Join(s.dir, "ca.pem"), "--connect-to", "::" + lab.Addr(node) + ":",
		"--write-out", "%{http_code} %{http_version}"}, args...)
	lab.Eventually(t, time.Minute, fmt.Sprint("curl at node", node, args[12:]), func() error {
		if out, _ := lab.Command("curl", nil, args...); !strings.HasSuffix(out, want) {
			return fmt.Errorf("got %q, want %q", out, want)
		}
		return nil
	})
}

func (s *sites) webSocket(t *testing.T, node int) {
	secure := s.secure.Clone()
	secure.ServerName = "app.test"
	conn, err := tls.Dial("tcp", net.JoinHostPort(lab.Addr(node), lab.HTTPSPort), secure)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	config, _ := websocket.NewConfig("wss://app.test/socket", "https://app.test")
	socket, err := websocket.NewClient(config, conn)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"one", "two"} {
		var got string
		websocket.Message.Send(socket, text)
		if err := websocket.Message.Receive(socket, &got); got != text {
			t.Errorf("got %q for %q: %v", got, text, err)
		}
	}
}

func (s *sites) gRPC(t *testing.T, node int) {
	conn, err := grpc.NewClient("passthrough:///"+net.JoinHostPort(lab.Addr(node), lab.HTTPSPort), grpc.WithNoProxy(),
		grpc.WithAuthority("rpc.test"), grpc.WithTransportCredentials(credentials.NewTLS(s.secure)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := grpc_health_v1.NewHealthClient(conn)
	if _, err := client.Check(ctx, &grpc_health_v1.HealthCheckRequest{}); err != nil {
		t.Error(err)
	}
	_, err = client.Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: "unknown"})
	if status.Code(err) != codes.NotFound {
		t.Errorf("the server's error arrives as %v", err)
	}
	stream, err := client.Watch(ctx, &grpc_health_v1.HealthCheckRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	if err != nil {
		t.Errorf("a stream that does not end: %v", err)
	}
}

func (s *sites) streams(t *testing.T, node int) {
	for _, http2 := range []bool{false, true} {
		client := &http.Client{Transport: lab.SiteTransport(node, s.secure, http2), Timeout: 2 * time.Minute}
		defer client.CloseIdleConnections()
		resp, err := client.Get("https://app.test:8343/events")
		if err != nil {
			t.Fatal(err)
		}
		if line, err := bufio.NewReader(resp.Body).ReadString('\n'); line != "data: event\n" {
			t.Errorf("the first event is %q: %v", line, err)
		}
		resp.Body.Close()

		sum := sha256.New()
		body := io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{}), 64<<20), sum)
		if resp, err = client.Post("https://app.test:8343/upload", "", body); err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(resp.Body); string(got) != fmt.Sprintf("%x", sum.Sum(nil)) {
			t.Errorf("an upload in %s arrives as %q: %v", resp.Proto, got, err)
		}
		resp.Body.Close()
	}
}

func (s *sites) browser(t *testing.T) {
	if out, err := chromium(t, "http://app.test:8380/"); !strings.Contains(out, "got h2 echo event") {
		t.Errorf("%v\n%s", err, out)
	}
}

// chromium returns a page of the first node as it is after its load event.
func chromium(t *testing.T, url string) (string, error) {
	lab.Installed(t, "chromium", "--version")
	args := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server",
		"--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--user-data-dir=" + t.TempDir(), "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND",
		"--ignore-certificate-errors", "--timeout=120000", "--dump-dom", url}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	return lab.Command("chromium", []string{"HOME=" + t.TempDir()}, args...)
}

func (s *sites) seen(t *testing.T) {
	const line = "site=app.test addr=127.0.0.9 method=GET path=/who status=200"
	if out := s.On(t, 1, "node", "logs", "self"); !strings.Contains(out, line) {
		t.Errorf("the node's log lacks %q", line)
	}
	s.On(t, 1, "swarm", "update", "--metrics", "8390")
	lab.Eventually(t, time.Minute, "the site's metrics", func() error {
		s.curl(t, 2, "401 1.1", "http://plain.test:8380/")
		text, err := lab.Fetch("http://127.0.0.1:8390/metrics", 15*time.Second)
		_, count, ok := strings.Cut(text,
			`meshswarm_site_requests_total{site="plain.test",service="shop_app",stack="shop"} `)
		if !ok || count[0] == '0' {
			return fmt.Errorf("no requests: %w", lab.ErrOr(err))
		}
		return nil
	})
}

func (s *sites) refusals(t *testing.T) {
	const create = "service create --no-resolve-image "
	for args, want := range map[string]string{
		create + "--name other --web app.test:80 " + images.Site: "service other cannot have the site " +
			"app.test, because service shop_app has it",
		create + "--publish 8343:80 " + images.Site: "in use by the swarm's sites",
		"secret rm shop_users":                      "in use by the following service: shop_app",
	} {
		out, err := s.Run(append([]string{"-H", s.Socket(1)}, strings.Fields(args)...)...)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v: %s", args, err, out)
		}
	}
}

func (s *sites) refusedBalancer(t *testing.T) {
	s.curl(t, 2, "000 0", "--interface", "127.0.0.8", "http://plain.test:8380/")
	lab.Eventually(t, time.Minute, "the problem", func() error {
		out, _ := s.Run("-H", s.Socket(1), "status")
		if !strings.Contains(out, "refuses the load balancer at 127.0.0.8") {
			return fmt.Errorf("status says\n%s", out)
		}
		return nil
	})
}

func (s *sites) takenPort(t *testing.T) {
	other, err := net.Listen("tcp", lab.Addr(2)+":8381")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	s.On(t, 1, "swarm", "update", "--web-http-port", "8381")
	defer s.UseWebPorts(t)
	lab.Eventually(t, time.Minute, "the problem", func() error {
		out, _ := s.Run("-H", s.Socket(1), "status")
		if !strings.Contains(out, "cannot serve sites on port 8381: address already in use") {
			return fmt.Errorf("status says\n%s", out)
		}
		return nil
	})
	other.Close()
	s.curl(t, 2, "401 1.1", "http://plain.test:8381/")
}
