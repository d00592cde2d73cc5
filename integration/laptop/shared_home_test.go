package laptop

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// TestSharedHome has two clones of an image with one home directory. Its file system does not show that it is shared,
// as on a file server. scripts/vm-nfs-test.sh has real NFS, and systemd.
func TestSharedHome(t *testing.T) {
	skiptest.NotInCI(t)
	s := newHosts(t, 2)
	laptop, node1, node2 := s.Laptop, s.Servers[0], s.Servers[1]
	node2.ShareHome(t, node1)
	const path = "PATH=$HOME/.local/bin:$PATH; "

	laptop.Must(t, "meshswarm node add --release dist ssh://ada@node1 ssh://ada@node2")
	wantNodes(t, laptop, "node1", "node2")
	wantText(t, node2.Must(t, "crontab -l"), "meshswarm@node2")
	refusal(t, laptop, "meshswarm node add ssh://ada@node2 -- --data-dir .local/share/meshswarm", "on node1")

	node1.SwitchOff()
	node2.Must(t, path+"meshswarm down")
	node2.Root(t, "hostname renamed")
	wantText(t, node2.Must(t, path+"meshswarm up --detach"), "meshswarm@node2/log")
	out, _ := node2.Run(path + "meshswarm boot on --data-dir .local/share/meshswarm")
	wantText(t, out, "has last run on node1")
	node1.SwitchOn(t)
	wantNodes(t, laptop, "node1", "renamed")

	laptop.Must(t, "{ cat dist/meshswarm-linux-*; echo new; } >new; chmod +x new; meshswarm upgrade --to new")
	wantText(t, laptop.Must(t, "meshswarm node rm ssh://ada@node2"), "binary stays for the other machines", "(node1)")
	wantNodes(t, laptop, "node1")
	node1.Must(t, path+"meshswarm leave --force; meshswarm up --detach")
	out, _ = laptop.Run("meshswarm context use default; meshswarm node add --release dist ssh://ada@node2")
	wantText(t, out, "it needs another binary than /home/ada/.local/bin/meshswarm")

	node1.Must(t, path+"meshswarm uninstall --force --volumes")
	if _, err := os.Stat(node1.Home + "/.local/bin/meshswarm"); err == nil {
		t.Error("the binary has outlived the last node")
	}
}

// TestSharedHomeOfVersion05 upgrades two nodes that version 0.5 has started in one home, and takes one of them back.
func TestSharedHomeOfVersion05(t *testing.T) {
	skiptest.NotInCI(t)
	programs := map[string]string{"old": releases.Program(t, "d966a9bb"), "new": lab.Binary(t)}
	s := lab.NewHosts(t, 2)
	node1, node2 := s.Servers[0], s.Servers[1]
	node2.ShareHome(t, node1)
	for name, path := range programs {
		program, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		write(t, node1, name, string(program))
	}
	const nodeID = " node inspect --format '{{.ID}}' self"

	node1.Must(t, "cp old meshswarm; ./meshswarm up --detach; ./meshswarm boot on")
	id, token := node1.Must(t, "./old"+nodeID), strings.TrimSpace(node1.Must(t, "./old join-token -q worker"))
	wantSameNode := func(program string) {
		t.Helper()
		lab.Eventually(t, time.Minute, "the node of node1", func() error {
			if got, err := node1.Run(program + nodeID); got != id {
				return fmt.Errorf("%w: %s", lab.ErrOr(err), got)
			}
			return nil
		})
	}
	node2.Must(t, "./meshswarm up --detach --data-dir two --join node1 --token "+token)
	node1.Must(t, "./meshswarm upgrade --to new node1; cmp new meshswarm")
	wantText(t, node1.Must(t, "cat .local/share/meshswarm/lock"), `"Name":"node1"`)
	node1.SwitchOff()
	node1.SwitchOn(t)
	wantSameNode("./new")

	// This start leaves the record by which both machines know that the home is shared.
	node2.Must(t, "./old down; ./new up --detach --no-swarm --data-dir three; ./new down")
	node1.Must(t, "./new down; ./old up --detach")
	wantSameNode("./old")
	node1.Must(t, "./old down")
	for _, command := range []string{"up --detach", "uninstall --force"} {
		refusal(t, node2, "./new "+command, "has last run on node1")
	}
	node1.Must(t, "./new up --detach")
	wantSameNode("./new")
	node2.Must(t, "./new up --detach --data-dir two")
	wantText(t, node2.Must(t, "cat two/lock"), `"Name":"node2"`)
}
