package laptop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// moveToClouds gives each server a private network of its own, and maps its public address 1:1 to its private one.
// The router is in the laptop's network, and drops packets for private addresses.
func moveToClouds(t *testing.T, s *lab.Hosts) {
	t.Helper()
	skiptest.Program(t, "nft", "nftables")
	var in, out string
	for i, h := range s.Servers {
		network := fmt.Sprintf("10.0.%d.", i+1)
		h.Root(t, "ip addr flush eth0; ip addr add "+network+"2/24 dev eth0; ip route add default via "+network+"1")
		s.Laptop.Root(t, "ip addr add "+network+"1/24 dev switch")
		in += fmt.Sprintf("ip daddr %s dnat to %s2; ", h.Addr, network)
		out += fmt.Sprintf("ip saddr %s2 snat to %s; ", network, h.Addr)
	}
	s.Laptop.Root(t, `cd /proc/sys/net/ipv4; echo 1 >ip_forward; echo 0 | tee conf/*/send_redirects
		nft 'table ip cloud {
			chain private { type filter hook prerouting priority -300; ip daddr 10.0.0.0/16 drop; }
			chain before { type nat hook prerouting priority -100; `+in+`}
			chain own { type nat hook output priority -100; `+in+`}
			chain after { type nat hook postrouting priority 100; `+out+`}
		}'`)
}

// restrict has all logins of a host run under a filter. They cannot use cron then, whose command needs its group.
func restrict(t *testing.T, h *lab.Host, refuse string) {
	t.Helper()
	args := closed.Args(refuse, "sh", "-c")
	if _, err := os.Stat(filepath.Join(h.Home, "closed")); err != nil {
		self, err := os.ReadFile(args[0])
		if err != nil {
			t.Fatal(err)
		}
		write(t, h, "closed", string(self))
	}
	h.Must(t, `sed -i 's|.*ssh-ed25519|command="./closed `+strings.Join(args[1:], " ")+
		` \\"$SSH_ORIGINAL_COMMAND\\"" ssh-ed25519|' .ssh/authorized_keys`)
}

// awaitText waits until a script's output has a text.
func awaitText(t *testing.T, h *lab.Host, script, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, script, func() error {
		if out, _ := h.Run(script); !strings.Contains(out, want) {
			return fmt.Errorf("%q is missing in:\n%s", want, out)
		}
		return nil
	})
}

// TestCloudMachines adds, reinstalls and removes machines of one image behind 1:1 NATs. The third restricts its
// account.
func TestCloudMachines(t *testing.T) {
	skiptest.NotInCI(t)
	t.Parallel()
	s := newHosts(t, 3)
	laptop, third := s.Laptop, s.Servers[2]
	moveToClouds(t, s)
	const rename = "echo ubuntu >/proc/sys/kernel/hostname"
	for _, h := range s.Servers {
		h.Root(t, rename)
	}
	laptop.Must(t, "mv .ssh/id_ed25519 cloud.pem; echo RemoteCommand tmux >.ssh/config")
	restrict(t, third, closed.Namespaces+","+closed.Landlock)

	const add = "meshswarm node add --release dist -i cloud.pem --role manager "
	out, err := laptop.Run(add + "ada@node1 ada@node2 ada@node3")
	wantText(t, out, "as manager ubuntu at 10.0.1.2", "node1: note: it now advertises 192.0.2.1",
		"has joined as manager node2 at 192.0.2.2", "node2: Its containers run on", "node3: it cannot run tasks",
		"add --availability drain")
	if err == nil {
		t.Fatal("a machine that can run no task was added")
	}
	out = laptop.Must(t, add+"--availability drain ada@node3")
	wantText(t, out, "node3 is up without tasks until its next reboot: it has joined as manager node3 at 192.0.2.3")
	if lines := strings.Split(strings.TrimSpace(out), "\n"); !strings.HasPrefix(lines[len(lines)-1],
		"WARNING: node3 will not start its node after a reboot") {
		t.Errorf("the last line is no warning:\n%s", out)
	}
	wantText(t, laptop.Must(t, "meshswarm join-token worker"), "--join 192.0.2.1:2377")
	awaitText(t, laptop, "meshswarm status", "node node3 will not start after a reboot")
	awaitText(t, laptop, "meshswarm node ls --format '{{.Hostname}} {{.Way}}'", "node2 direct\nnode3 direct\n")

	third.SwitchOff()
	third.SwitchOn(t)
	refusal(t, laptop, "meshswarm -H ssh://ada@node3 ps", "the node is not running: run `meshswarm node add`")
	third.Root(t, rename+"; rm -r /home/ada/.local")
	restrict(t, third, closed.Namespaces)
	awaitText(t, laptop, "meshswarm node ls --format '{{.Hostname}} {{.Status}}'", "node3 Down")
	wantText(t, laptop.Must(t, add+"ada@node3"), "it replaces node node3", "gvisor-landlock",
		"node3 is Ready until its next reboot: it has joined as manager node3 at 192.0.2.3")
	wantNodes(t, laptop, "node2", "node3", "ubuntu")
	third.Must(t, ".local/bin/meshswarm boot on")
	awaitText(t, laptop, "meshswarm status", "No problems found")

	testRemoval(t, s)
}

// testRemoval removes all three managers. The first leads, has a volume, and its removal breaks off halfway.
func testRemoval(t *testing.T, s *lab.Hosts) {
	laptop, first := s.Laptop, s.Servers[0]
	const remove = "meshswarm node rm ssh://ada@node1"
	laptop.Must(t, "meshswarm volume create --node ubuntu data")
	refusal(t, laptop, remove, "it has the only copy of volume data: move a volume with `meshswarm volume move")
	wantText(t, laptop.Must(t, "meshswarm node inspect -f '{{.Spec.Role}} {{.Spec.Availability}}' ubuntu"),
		"manager active")
	laptop.Must(t, "meshswarm volume move data --to node2")

	// The first call finds the node's directory. The second comes when the swarm has removed the node.
	first.Root(t, shim("crontab", `[ ! -e ~/asked ] || kill -9 $PPID; touch ~/asked; exec /usr/bin/crontab "$@"`))
	out, err := laptop.Run(remove)
	wantText(t, out, "run the same command again to continue")
	if err == nil {
		t.Error("the command has succeeded")
	}
	wantNodes(t, laptop, "node2", "node3")
	first.Root(t, "rm /usr/local/bin/crontab")
	wantText(t, laptop.Must(t, remove), "node1: The node is removed.", "/meshswarm is removed.")
	if left := first.Must(t, "find .local ! -type d; ls .local/share; crontab -l 2>&- || true"); left != "" {
		t.Errorf("the machine still has:\n%s", left)
	}
	if out := laptop.Must(t, "meshswarm context ls"); strings.Contains(out, "@node1") {
		t.Errorf("the context still has the machine:\n%s", out)
	}

	lab.ExpectNoSwarm(t)
	laptop.Must(t, "meshswarm node rm ada@node3")
	refusal(t, laptop, "meshswarm node rm ada@node2", "it is the last node")
	wantText(t, laptop.Must(t, "meshswarm node rm --force ada@node2"), "These volumes stay", "context node1 is removed")
}
