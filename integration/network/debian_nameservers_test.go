package network

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// debianNameServer is a program that gives host.inside.test the address in $ADDRESS.
type debianNameServer struct {
	name, script string
	forwards     bool // all other names to 127.0.0.11
}

var debianNameServers = []debianNameServer{
	{
		name: "dnsmasq", forwards: true, // as its resolv.conf says
		script: `exec dnsmasq -d --local=/inside.test/ --host-record=host.inside.test,$ADDRESS`,
	}, {
		name: "knot",
		script: `cat >/tmp/zone <<END
@ 1 SOA ns admin 1 60 60 60 1
@ 1 NS ns
host 1 A $ADDRESS
END
cat >/tmp/conf <<END
server:
  rundir: /tmp
  listen: [0.0.0.0@53, "::@53"]
database:
  storage: /tmp
zone:
  - domain: inside.test
    file: /tmp/zone
END
exec knotd -c /tmp/conf`,
	}, {
		name: "unbound", forwards: true,
		script: `cat >/tmp/conf <<END
server:
  interface: 0.0.0.0
  access-control: 0.0.0.0/0 allow
  username: ""
  directory: /tmp
  pidfile: ""
  use-syslog: no
  module-config: iterator
  do-not-query-localhost: no
  local-data: "host.inside.test. 1 A $ADDRESS"
forward-zone:
  name: .
  forward-addr: 127.0.0.11
END
exec unbound -d -c /tmp/conf`,
	},
}

// nameServerProject takes the image, the host's address, the server's node and the published port. Both services have
// the server in their `dns`, as when they share an anchor. The client logs the result of each look-up.
const nameServerProject = `
services:
  resolver:
    image: %[1]s
    command: [sh, /server]
    environment: {ADDRESS: %[2]s}
    user: nobody
    cap_drop: [ALL]
    tmpfs: ["/tmp:mode=1777"]
    configs: [server]
    dns: [192.168.203.254]
    networks: {default: {ipv4_address: 192.168.203.254}}
    ports: ["%[4]d:53/udp", "%[4]d:53/tcp"]
    healthcheck: {test: [CMD, busybox, nslookup, -type=A, host.inside.test., 127.0.0.1], interval: 1s}
    deploy:
      placement: {constraints: [node.hostname==%[3]s]}
      update_config: {order: start-first, monitor: 1ms}
  client:
    image: %[1]s
    command: [sh, -c, "while sleep 0.1; do getent hosts host.inside.test. || echo failed; done"]
    stop_signal: SIGKILL
    dns: [192.168.203.254]
    depends_on: {resolver: {condition: service_healthy}}
    deploy:
      placement: {constraints: [node.hostname==node1]}
configs:
  server: {file: ./server}
networks:
  default: {ipam: {config: [{subnet: 192.168.203.0/24}]}}
`

// TestDebianNameServers runs each server without privileges. It answers at a published port and at a fixed address,
// where no look-up of another service fails while it is updated and moved.
//
//test:tags basic
func TestDebianNameServers(t *testing.T) {
	skiptest.NotInCI(t)
	builder := images.Builder{Dir: "bin/images", Out: t.Output()}
	if _, err := builder.File(images.NameServers); err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	l := lab.New(t, 2, 1)
	if err := builder.Ensure(t.Context(), lab.Connect(t, l.Engine), images.NameServers); err != nil {
		t.Fatal(err)
	}

	for _, server := range debianNameServers {
		t.Run(server.name, func(t *testing.T) { server.test(t, l) })
	}
}

func (s debianNameServer) test(t *testing.T, l *lab.Lab) {
	port := 53
	if os.Geteuid() != 0 {
		port = 1053 // the machine keeps its low ports for root
	}
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("server", s.script)
	defer l.On(t, 1, "stack", "rm", s.name)

	for _, step := range []struct{ address, node string }{
		{"192.0.2.1", "node1"}, {"192.0.2.2", "node1"}, {"192.0.2.3", "node2"},
	} {
		write("compose.yaml", fmt.Sprintf(nameServerProject, images.NameServers, step.address, step.node, port))
		l.On(t, 1, "deploy", "--wait", "--compose-file", filepath.Join(dir, "compose.yaml"), s.name)

		for node := 1; node <= 2; node++ {
			awaitAddress(t, net.JoinHostPort(lab.Addr(node), fmt.Sprint(port)), "host.inside.test.", step.address)
		}
		s.awaitClient(t, l, step.address)
	}

	own := l.On(t, 1, "service", "exec", s.name+"_resolver", "getent", "hosts", "resolver.")
	if !strings.HasPrefix(own, "192.168.203.254 ") {
		t.Errorf("the server's task resolves its service's name to %q", own)
	}
	if s.forwards {
		awaitAddress(t, net.JoinHostPort(lab.Addr(1), fmt.Sprint(port)), "resolver.", "192.168.203.254")
	}
}

// awaitClient waits until the client has got an address, and checks that none of its look-ups has failed.
func (s debianNameServer) awaitClient(t *testing.T, l *lab.Lab, address string) {
	t.Helper()
	var results string
	lab.Eventually(t, time.Minute, "the client gets "+address, func() error {
		results = l.On(t, 1, "service", "logs", "--raw", s.name+"_client")
		if !strings.Contains(results, address+" ") {
			return fmt.Errorf("it has got:\n%s", results)
		}
		return nil
	})

	if failed := strings.Count(results, "failed"); failed > 0 {
		t.Errorf("until %s, %d of %d look-ups have failed", address, failed, strings.Count(results, "\n"))
	}
}

// awaitAddress waits until a server gives a name an address, over UDP and over TCP.
func awaitAddress(t *testing.T, server, name, want string) {
	t.Helper()
	for _, network := range []string{"udp", "tcp"} {
		lab.Eventually(t, time.Minute, fmt.Sprintf("%s at %s/%s is %s", name, server, network, want), func() error {
			reply, _, err := (&dns.Client{Net: network}).Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), server)
			if err != nil {
				return err
			}
			if len(reply.Answer) != 1 || !strings.HasSuffix(reply.Answer[0].String(), "\t"+want) {
				return fmt.Errorf("the reply is %s", reply)
			}
			return nil
		})
	}
}
