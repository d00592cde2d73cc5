package laptop

import (
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestSharedHome has two clones of an image with one home directory. Its file system does not show that it is shared,
// as on a file server. scripts/vm/nfs.sh has real NFS, and systemd.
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

	lab.ExpectNoSwarm(t)
}
