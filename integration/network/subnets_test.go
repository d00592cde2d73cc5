package network

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// TestMoveIngress: the ingress network has the subnet of the machines' own network. All commands say so, only its own
// tasks lose the machines there, and one command moves it while a published port goes on answering.
func TestMoveIngress(t *testing.T) {
	s := lab.NewMachines(t, 2)
	const said = "network ingress (10.88.0.0/24) overlaps 10.88.0.0/24"
	out, err := s.Up(1, "--listen-addr", lab.MachineAddr(1), "--default-addr-pool", "10.88.0.0/24")
	if err != nil || !strings.Contains(out, said) || !strings.Contains(out, "network move-ingress") {
		t.Fatalf("up: %v\n%s", err, out)
	}
	out, err = s.Up(2, "--listen-addr", lab.MachineAddr(2), "--join", lab.MachineAddr(1)+":2377", "--token",
		s.On(1, "join-token", "-q", "worker"))
	if err != nil || !strings.Contains(out, said) {
		t.Fatalf("up of a worker: %v\n%s", err, out)
	}
	if out, _ := lab.Command(s.Binary, nil, "-H", s.Nodes[1].Host, "doctor"); !strings.Contains(out, said) {
		t.Errorf("doctor:\n%s", out)
	}
	server, err := lab.OpenSocket(s, 0, func() (net.Listener, error) {
		return net.Listen("tcp", lab.MachineAddr(254)+":5432")
	})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	s.On(1, "network", "create", "--subnet", "10.50.0.0/24", "app")
	for _, args := range []string{
		"--name inner --network app",
		"--name everywhere --mode global",
		"--name web --publish 8080:8080 --replicas 2",
	} {
		s.On(1, strings.Fields("service create --detach --update-monitor 100ms "+args+" "+images.Probe)...)
	}
	answers := func() error {
		_, err1 := s.Fetch("http://" + lab.MachineAddr(1) + ":8080/")
		_, err2 := s.Fetch("http://" + lab.MachineAddr(2) + ":8080/")
		return errors.Join(err1, err2)
	}
	lab.Eventually(t, time.Minute, "all tasks run", func() error {
		if out := s.On(1, "service", "ls", "--format", "{{.Replicas}}"); out != "2/2\n1/1\n2/2" {
			return errors.New(out)
		}
		return answers()
	})
	reaches := func(task string) {
		t.Helper()
		if out := s.On(1, "service", "exec", task, "/probe", "tcp", server.Addr().String()); out != "open" {
			t.Errorf("%s to the server beside the nodes: %s", task, out)
		}
	}
	reaches("inner")
	inner := s.On(1, "service", "ps", "-q", "inner")

	moved := make(chan error, 1)
	go func() {
		out, err := lab.Command(s.Binary, nil, "-H", s.Nodes[0].Host, "network", "move-ingress")
		if err != nil || !strings.Contains(out, "has the subnet 10.232.0.0/20") {
			err = fmt.Errorf("move-ingress: %v\n%s", err, out)
		}
		moved <- err
	}()
	lab.Eventually(t, 2*time.Minute, "the move is over", func() error {
		if err := answers(); err != nil {
			t.Errorf("during the move: %v", err)
		}
		if len(moved) == 0 {
			return errors.New(s.On(1, "service", "ps", "web", "everywhere"))
		}
		return nil
	})
	if err := <-moved; err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "status finds nothing", func() error {
		if out := s.On(1, "status"); !strings.Contains(out, "No problems found") {
			return errors.New(out)
		}
		return answers()
	})
	reaches("web.1")
	reaches("everywhere")
	if got := s.On(1, "service", "ps", "-q", "inner"); got != inner {
		t.Errorf("a task outside of ingress was replaced: %s, was %s", got, inner)
	}
}
