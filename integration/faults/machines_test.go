package faults

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var _ = add(fault{
	name: "a reboot has taken the right to open port 80", make: loseLowPorts,
	cause: `port 80/tcp is not served on node1: .*needs privileges`, remedy: `ip_unprivileged_port_start`,
	codes: []health.Code{health.CodeTaskTrouble},
}, fault{
	name: "a lost node has the name of its successor",
	make: func(t *testing.T) string {
		s := lab.NewMachines(t, 2)
		s.Start(1)
		s.Join(2, "worker", lab.MachineAddr(1)+":2377", "--hostname", "node1")
		s.Kill(2)
		return s.Nodes[0].Host
	},
	cause: `node1 is down`, remedy: `meshswarm node inspect --pretty [a-z0-9]{25}`,
	codes: []health.Code{health.CodeNodeDown},
}, fault{
	name: "a manager was cloned", make: cloneManager,
	cause: `node2 .* at 10.88.0.2, and a copy at 10.88.0.4`, remedy: `meshswarm leave --force`,
	codes: []health.Code{health.CodeNodeCloned},
}, fault{
	name: "the only other node has no space for an image", make: fillSecondNode,
	cause: `node1 has the only copy of image .*the copy to node2 failed`, remedy: `meshswarm image save`,
	codes: []health.Code{health.CodeLoneImage},
})

// loseLowPorts restarts a node on a machine that has forgotten the setting which let it publish port 80.
func loseLowPorts(t *testing.T) string {
	s := lab.NewMachines(t, 1)
	s.Nodes[0].Wrapper = []string{"setpriv", "--bounding-set=-net_bind_service"}
	for _, first := range []string{"80", "1024"} {
		if out, err := lab.Command("ip", nil, "netns", "exec", s.Tag+"-1", "sh", "-c",
			"echo "+first+" >/proc/sys/net/ipv4/ip_unprivileged_port_start"); err != nil {
			t.Fatal(err, out)
		}
		s.Start(1)
		if first == "80" {
			s.On(1, "service", "create", lab.Unwatched, "--name", "web", "--publish", "80:8080", images.Probe)
			s.Kill(1)
		}
	}
	return s.Nodes[0].Host
}

// cloneManager starts a copy of one of three managers on a fourth machine. The swarm keeps its members.
func cloneManager(t *testing.T) string {
	s := lab.NewMachines(t, 4)
	s.Engine = ""
	s.Start(1)
	lab.ImportImage(t, s.Nodes[0].Host, images.Probe)
	for i := 2; i <= 3; i++ {
		s.Join(i, "manager", lab.MachineAddr(1)+":2377")
	}
	lab.Eventually(t, time.Minute, "three votes", func() error {
		if out := s.On(2, "node", "ls", "--format", "{{.ManagerStatus}}"); strings.Count(out, "Reachable") != 2 {
			return errors.New(out)
		}
		return nil
	})
	s.Kill(2)
	if out, err := lab.Command("cp", nil, "-a", filepath.Join(s.Nodes[1].Dir, "d"), s.Nodes[3].Dir); err != nil {
		t.Fatal(err, out)
	}
	s.Start(2)
	s.On(2, "service", "create", lab.Unwatched, "--name", "pinned", "--constraint", "node.hostname==node2",
		images.Probe)
	state := func() string {
		return s.On(1, "node", "inspect", "--format", "{{.ManagerStatus.Addr}}", "node2") + " " +
			s.On(1, "service", "ps", "--format", "{{.ID}} {{.DesiredState}}", "pinned")
	}
	before := state()
	if out, _ := s.Up(4); !strings.Contains(out, "identity, at 10.88.0.2") {
		t.Errorf("the copy says:\n%s", out)
	}
	s.On(4, "leave", "--force")
	s.On(2, "node", "update", "--label-add", "still=writes", "node2")
	if now := state(); now != before {
		t.Errorf("the original has %q, and had %q", now, before)
	}
	return s.Nodes[0].Host
}

// fillSecondNode runs a service with an image that only the first node has, while the disk of the second is full.
func fillSecondNode(t *testing.T) string {
	s := lab.NewMachines(t, 2)
	s.Engine = ""
	disk := filepath.Join(s.Nodes[1].Dir, "d", "engine")
	if err := os.MkdirAll(disk, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=256m,mode=700"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		lab.CheckStatus(t)
		_ = unix.Unmount(disk, unix.MNT_DETACH) // the removal of the node reports what is left
	})
	s.Swarm(1)
	lab.ImportImage(t, s.Nodes[0].Host, images.Probe)
	var free unix.Statfs_t
	if err := unix.Statfs(disk, &free); err != nil {
		t.Fatal(err)
	}
	filler := make([]byte, int64(free.Bavail-16)*free.Bsize)
	if err := os.WriteFile(filepath.Join(disk, "filler"), filler, 0o600); err != nil {
		t.Fatal(err)
	}
	s.On(1, "service", "create", lab.Unwatched, "--name", "db", "--constraint", "node.hostname==node1", images.Probe)
	return s.Nodes[0].Host
}
