package commands

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/linktest"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// patience limits each wait.
const patience = 5 * time.Minute

var laptopLink = linktest.Config{RTT: 50 * time.Millisecond, BitsPerSecond: 20e6}

// world is a laptop, a server for each candidate, and a registry that the servers reach without delay.
type world struct {
	hosts       *lab.Hosts
	laptopMeter lab.ProcessorMeter
	registry    *imageRegistry
	// all has the candidates in the order of their kinds, and swarms has them without the peer.
	all, swarms []*candidate
}

func newWorld(b *testing.B) *world {
	skiptest.Program(b, "dockerd", "docker.io")
	w := &world{laptopMeter: lab.NewProcessorMeter(b)}
	for k, name := range []string{current: "current", last: releasedtest.Last().Version, peer: "peer"} {
		w.all = append(w.all, &candidate{
			world: w, kind: kind(k), name: name, meter: lab.NewProcessorMeter(b), link: linktest.New(b, laptopLink),
		})
	}
	w.swarms = w.all[:peer]

	w.hosts = lab.NewHosts(b, len(w.all))
	w.hosts.Laptop.UseMeter(b, w.laptopMeter)
	w.registry = newRegistry(b)
	for i, c := range w.all {
		c.server = w.hosts.Servers[i]
		c.server.UseMeter(b, c.meter)
		c.connectLaptop(b)
		w.registry.serve(b, c.listen(b, registryAddr))
	}

	w.all[current].startNode(b, lab.Binary(b))
	w.all[last].startNode(b, releases.Last(b))
	w.all[peer].startDocker(b)
	return w
}

// listen opens a port on the candidate's server.
func (c *candidate) listen(b *testing.B, addr string) net.Listener {
	return c.world.listenOn(b, 1+int(c.kind), addr)
}

// listenOn opens a port on a machine, which is numbered as for lab.OpenSocket.
func (w *world) listenOn(b *testing.B, machine int, addr string) net.Listener {
	listener, err := lab.OpenSocket(w.hosts.Machines, machine, func() (net.Listener, error) {
		return net.Listen("tcp", addr)
	})
	check(b, err)
	return listener
}

// relayAddr is the address on the laptop that leads over the link to the candidate's server.
func (c *candidate) relayAddr() string { return lab.Addr(11 + int(c.kind)) }

// connectLaptop leads ssh and the port for access files over the link.
func (c *candidate) connectLaptop(b *testing.B) {
	const laptop = 0
	hosts := c.world.hosts
	for _, port := range []string{"22", "2378"} {
		listener := c.world.listenOn(b, laptop, net.JoinHostPort(c.relayAddr(), port))
		c.link.Forward(listener, func(ctx context.Context) (net.Conn, error) {
			return hosts.Dial(ctx, laptop, "tcp", net.JoinHostPort(c.server.Addr, port))
		})
	}

	const config = `printf 'Host %[1]s\n  HostName %[2]s\n  HostKeyAlias %[1]s\n' >>.ssh/config`
	hosts.Laptop.Must(b, fmt.Sprintf(config, c.server.Name, c.relayAddr()))
	hosts.Laptop.Must(b, "mkdir -p "+c.name+"/.local/bin")
	c.server.Must(b, "mkdir -p .local/bin")
}

// install copies a program to the laptop and to the server.
func (c *candidate) install(b *testing.B, program, name string) {
	for _, home := range []string{c.laptopHome(), c.server.Home} {
		if out, err := lab.Command("install", nil, program, filepath.Join(home, ".local/bin", name)); err != nil {
			b.Fatalf("install %s: %v\n%s", program, err, out)
		}
	}
}

// startNode starts a swarm of one node with the default settings, and gives the laptop the file admin.access.
func (c *candidate) startNode(b *testing.B, program string) {
	c.program = program
	c.install(b, program, "meshswarm")
	c.onServer(b, "meshswarm up --detach")
	c.onLaptop(b, "meshswarm access add --role admin --addr "+c.relayAddr()+" admin")
}

// startDocker starts an engine that ends with the server, and that the server's account may use.
func (c *candidate) startDocker(b *testing.B) {
	for _, name := range []string{"docker", "docker-compose"} {
		program, err := exec.LookPath(name)
		if err != nil {
			skiptest.Lacks(b, "%v: `make bench-commands` installs it", err)
		}
		c.install(b, program, name)
	}

	c.server.Root(b, `setsid dockerd --data-root /home/docker --group "$(id -g ada)" >/var/log/dockerd 2>&1 &`)
	lab.Eventually(b, time.Minute, "Docker's start", func() error {
		if out, err := c.server.Run(".local/bin/docker version"); err != nil {
			log, _ := os.ReadFile(c.server.Path("/var/log/dockerd")) // it only explains the failure
			return fmt.Errorf("%w: %s\n%s", err, out, log)
		}
		return nil
	})

	// The control groups of containers would outlive the server.
	b.Cleanup(func() { c.onServer(b, "docker ps -aq | xargs -r docker rm -f") })
}
