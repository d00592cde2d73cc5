package firewalls

import (
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// proxiedProject downloads in both ways that a Dockerfile has, and runs on every node.
var proxiedProject = map[string]string{
	"Dockerfile": "FROM " + images.Tools + `
RUN busybox wget -q -O /run.txt http://10.88.0.254:8099/run
ADD http://10.88.0.254:8099/add /add.txt
`,
	"compose.yaml": `name: shop
services:
  web:
    build: .
    command: [busybox, sleep, 1d]
    stop_grace_period: 0s
    deploy: {mode: global}
  client: # with the lines of docs/reference/firewalls.md
    image: ` + images.Tools + `
    command: [busybox, sleep, 1d]
    stop_grace_period: 0s
    environment:
      http_proxy: ${HTTPS_PROXY}
      https_proxy: ${HTTPS_PROXY}
      no_proxy: localhost,127.0.0.1,web
`,
}

// TestOfficeNetwork: two machines reach each other, and everything else only through a proxy that refuses the managers'
// port. Nobody has set NO_PROXY. The second node starts as with `node add`: from a login, and then without its
// environment, before it joins.
func TestOfficeNetwork(t *testing.T) {
	skiptest.NotInCI(t)
	const password = "canary4711"
	s := newGuardedMachines(t, 2)
	s.Engine = "" // builds must run behind the firewall
	proxy := httpProxy(s, password)
	serveMirror(s)
	for i, n := range s.Nodes {
		peer := "PEER " + lab.MachineAddr(2-i)
		firewall(s, i+1, peer, tcpWith(254)+" tcp dport 3128", tcpWith(254)+" tcp sport 3128")
		n.Env = []string{"HTTP_PROXY=" + proxy, "HTTPS_PROXY=" + proxy, "NO_PROXY="}
	}
	s.Start(1, "--advertise-addr", lab.MachineAddr(1), "--election-timeout", "5s")
	s.On(1, "swarm", "update", "--dispatcher-heartbeat", "20s")
	s.Start(2, "--no-swarm", "--advertise-addr", lab.MachineAddr(2), "--election-timeout", "5s")
	s.On(2, "down")
	checkNoFileHas(t, filepath.Join(s.Nodes[1].Dir, "d"), password)
	s.Nodes[1].Env = nil
	s.Start(2, "--no-swarm")
	s.On(2, "swarm", "join", "--token", s.On(1, "join-token", "-q", "manager"), lab.MachineAddr(1)+":2377")
	s.On(2, "down")
	s.Start(2, "--no-swarm")
	if files, _ := filepath.Glob(filepath.Join(s.Nodes[1].Dir, "d", "proxy*")); len(files) != 1 {
		t.Errorf("a member has more than its sealed setting: %q", files)
	}

	dir := t.TempDir()
	for name, text := range proxiedProject {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), s.Nodes[1].API, images.Tools); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) string { // the command's own proxy is of no use for reaching a node
		t.Helper()
		env := []string{"HTTP_PROXY=socks5://127.0.0.1:1", "HTTPS_PROXY=" + proxy}
		out, err := lab.Command(s.Binary, env, append([]string{"-H", s.Nodes[1].Host}, args...)...)
		if err != nil || strings.Contains(out, password) {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
		return out
	}
	out := run("deploy", "--build", "--wait", "--compose-file", filepath.Join(dir, "compose.yaml"))
	if !strings.Contains(out, "steps use the node's HTTP proxy") {
		t.Errorf("the build does not mention the proxy:\n%s", out)
	}
	out = run("exec", "shop_web", "busybox", "sh", "-c", "busybox cat /run.txt /add.txt; busybox env")
	if !strings.Contains(out, "/run\n/add\n") || strings.Contains(strings.ToLower(out), "_proxy") {
		t.Errorf("the task's downloads and variables:\n%s", out)
	}
	if out := run("exec", "shop_client", "busybox", "wget", "-qO-", "http://10.88.0.254:8099/task"); out != "/task\n" {
		t.Errorf("a task with the documented variables gets %q", out)
	}
}

// checkNoFileHas checks the files directly in a directory.
func checkNoFileHas(t *testing.T, dir, secret string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, file := range files {
		if text, _ := os.ReadFile(file); strings.Contains(string(text), secret) { // some are directories
			t.Errorf("%s has the proxy's password", file)
		}
	}
}

// serveMirror runs a server beside the proxy that answers with the path of each request.
func serveMirror(s *lab.Machines) {
	s.T.Helper()
	s.IP("-n", s.Tag+"-0", "link", "set", "lo", "up") // the proxy connects to its own machine
	addr := lab.MachineAddr(254) + ":8099"
	ln, err := lab.OpenSocket(s, 0, func() (net.Listener, error) { return net.Listen("tcp", addr) })
	if err != nil {
		s.T.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.URL.Path+"\n")
	})}
	go func() { _ = server.Serve(ln) }()
	s.T.Cleanup(func() { _ = server.Close() })
}
