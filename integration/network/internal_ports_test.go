package network

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// closedStack has two services that publish ports from an internal network, and one that may leave.
const closedStack = `
x-probe: &probe
  image: ` + images.Probe + `
  networks: [back]
  extra_hosts: ["machine:host-gateway"]
  stop_grace_period: 0s
  deploy: {placement: {constraints: [node.hostname==node2]}}
services:
  mesh: {<<: *probe, ports: ["8071:8080", "8072:7000", "8072:7000/udp"]}
  host: {<<: *probe, ports: [{target: 8080, published: 8073, mode: host}]}
  open: {<<: *probe, networks: [back, default], ports: ["8074:8080"], x-web: "shop.test:8080,http"}
networks:
  back: {internal: true}
`

// TestInternalNetworkWithPorts: tasks that the last release has started only answer their clients after an upgrade.
func TestInternalNetworkWithPorts(t *testing.T) {
	skiptest.NotInCI(t)
	m := lab.NewMachinesWithEngines(t, 2)
	e := &egressLab{Machines: m, outside: newOutside(t, m), t: t}
	e.startLastRelease()
	m.On(2, "network", "rm", "--force", "ingress")
	m.On(2, "network", "create", "--ingress", "--ipv6", "ingress")

	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, []byte(closedStack), 0o644); err != nil {
		t.Fatal(err)
	}
	m.On(2, "deploy", "-c", file, "closed")
	client, err := lab.OpenSocket(m, 0, func() (net.Conn, error) { return net.Dial("tcp", lab.MachineAddr(2)+":8072") })
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	wantEcho(t, client)

	tasks := m.On(2, "stack", "ps", "--quiet", "closed")
	m.On(2, "upgrade", "--timeout", egressPatience.String(), "--to", m.Binary)
	if now := m.On(2, "stack", "ps", "--quiet", "closed"); now != tasks {
		t.Fatalf("the tasks are %q, and were %q", now, tasks)
	}

	wantEcho(t, client)
	e.checkWaysOut()
	e.checkClients()
}

// startLastRelease starts two managers. The second one can ping, and has the name server of the outside.
func (e *egressLab) startLastRelease() {
	program, err := os.ReadFile(releases.Last(e.t))
	if err != nil {
		e.t.Fatal(err)
	}
	put := func(dir, name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o755); err != nil {
			e.t.Fatal(err)
		}
		return path
	}
	for _, n := range e.Nodes {
		n.Binary = put(n.Dir, "installed", program)
	}

	second := e.Nodes[1]
	resolvConf := put(second.Dir, "resolv.conf", []byte("nameserver "+lab.MachineAddr(254)+"\n"))
	second.Wrapper = []string{"unshare", "--mount", "sh", "-c", "mount --bind " + resolvConf + " /etc/resolv.conf && " +
		`echo 0 2147483647 >/proc/sys/net/ipv4/ping_group_range && exec "$@"`, "sh"}
	second.Flags = []string{"--oci-runtime", "native"}
	e.Swarm(2)
	e.On(1, "swarm", "update", "--dispatcher-heartbeat", "1m")
	lab.ImportImage(e.t, second.Host, images.Probe)
}

// checkWaysOut tries each way out. It must work for the service that may leave, and for no other.
func (e *egressLab) checkWaysOut() {
	gateway := strings.TrimSpace(e.On(2, "network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", "ingress"))
	for probe, works := range map[string]string{
		"tcp 203.0.113.1:80":                                       "open",
		"udp " + echoUDP + ":7000 echo":                            "echo",
		"tcp [2001:db8:2::1]:80":                                   "open",
		"udp [2001:db8:2::1]:7000 echo":                            "echo",
		"ping 203.0.113.1":                                         "pong",
		"lookup api.example.com":                                   "203.0.113.1",
		"lookup api.example.com A " + gateway + ":53":              "203.0.113.1",
		"lookup api.example.com A tcp:" + gateway + ":53":          "203.0.113.1",
		"lookup api.example.com A " + lab.MachineAddr(254) + ":53": "203.0.113.1",
		"tcp machine:81":                                           "open",
		"tcp " + lab.MachineAddr(1) + ":8074":                      "open",
		"tcp " + lab.MachineAddr(2) + ":8074":                      "open",
		"tcp " + gateway + ":80":                                   "open",
	} {
		e.awaitOutput(works, append([]string{"exec", "closed_open", "/probe"}, strings.Fields(probe)...)...)

		for _, service := range []string{"closed_mesh", "closed_host"} {
			args := append([]string{"-H", e.Nodes[1].Host, "exec", service, "/probe"}, strings.Fields(probe)...)
			out, _ := lab.Command(e.Binary, nil, args...)
			if strings.HasPrefix(out, works) || strings.Contains(out, "NOERROR") {
				e.t.Errorf("%s: %s: got %q, want a failure", service, probe, out)
			}
		}
	}
}

// checkClients checks that the published ports answer, and that their tasks see the client's address.
func (e *egressLab) checkClients() {
	dial := func(network string, machine, port int) net.Conn {
		to := fmt.Sprint(lab.MachineAddr(machine), ":", port)
		c, err := lab.OpenSocket(e.Machines, 0, func() (net.Conn, error) { return net.Dial(network, to) })
		if err != nil {
			e.t.Fatal(err)
		}
		e.t.Cleanup(func() { _ = c.Close() })
		return c
	}

	wantEcho(e.t, dial("udp", 1, 8072))
	wantEcho(e.t, dial("udp", 2, 8072))
	for _, c := range []net.Conn{dial("tcp", 1, 8071), dial("tcp", 2, 8071), dial("tcp", 2, 8073)} {
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprint(c, "GET / HTTP/1.0\r\n\r\n")
		if answer, err := io.ReadAll(c); !strings.Contains(string(answer), " "+lab.MachineAddr(254)+":") {
			e.t.Errorf("%s has answered %q, %v; want the client's address", c.RemoteAddr(), answer, err)
		}
	}
}

func wantEcho(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprintln(c, "hello")
	if line, err := bufio.NewReader(c).ReadString('\n'); !strings.Contains(line, "hello") {
		t.Errorf("%s has answered %q, %v; want an echo", c.RemoteAddr(), line, err)
	}
}
