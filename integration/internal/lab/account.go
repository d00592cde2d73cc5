package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// plainAccount is a user ID without a name, groups or a range of subordinate IDs. It differs from the account that
// scripts/test/rootless.sh uses.
const plainAccount = 23457

// NewAccountNode is like NewSoleNode, but the node runs under an account without privileges and without a range of user
// IDs. The node uses its own copy of the binary, which upgrades may replace.
func NewAccountNode(t testing.TB, l *Lab) *SoleNode {
	t.Helper()
	return newAccountNode(t, l, plainAccount)
}

// rangeAccount is a user ID with a name, as newuidmap requires. Its range of user IDs is visible only in the mount
// namespace that RunAsAccount creates.
const rangeAccount = 65534

// NewRangeNode is like NewAccountNode, for an account with a range of user IDs.
func NewRangeNode(t testing.TB, l *Lab) *SoleNode {
	t.Helper()
	skiptest.Program(t, "newuidmap", "uidmap")
	n := newAccountNode(t, l, rangeAccount)
	ids := fmt.Appendf(nil, "%d:900000:65536\n", rangeAccount)
	if err := os.WriteFile(filepath.Join(n.Dir, "subid"), ids, 0o644); err != nil {
		t.Fatal(err)
	}
	return n
}

func newAccountNode(t testing.TB, l *Lab, account int) *SoleNode {
	t.Helper()
	AsRoot(t, "start a node of another account")
	own := *l
	n := NewSoleNode(t, &own)
	n.Account, n.Binary = account, filepath.Join(n.Dir, "meshswarm")
	id := fmt.Sprint(n.Account)
	must(t, "install", nil, "-o", id, "-g", id, l.Binary, n.Binary)
	if err := os.Chown(n.Dir, n.Account, n.Account); err != nil {
		t.Fatal(err)
	}
	return n
}

// WithoutPrivileges makes the nodes that start from now on run under an account without privileges, inside the
// wrappers that they have so far.
func (s *Machines) WithoutPrivileges() {
	s.T.Helper()
	id := fmt.Sprint(plainAccount)
	// The account may not be able to read this checkout.
	binary := filepath.Join(s.Nodes[0].Dir, "meshswarm")
	must(s.T, "install", nil, s.Binary, binary)
	s.Binary = binary
	for _, n := range s.Nodes {
		must(s.T, "chown", nil, "-R", id+":"+id, n.Dir)
		n.Wrapper = append(n.Wrapper, "setpriv", "--reuid", id, "--regid", id, "--clear-groups",
			"env", "-C", n.Dir, "HOME="+n.Dir, "XDG_RUNTIME_DIR="+n.Dir)
	}
}

// MountDir makes a directory for bind mounts, as the node's account would.
func (n *SoleNode) MountDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(n.Dir, "dir")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err == nil && n.Account != 0 {
		err = os.Chown(dir, n.Account, n.Account)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// RunAsAccount runs the command line as in a login shell of the node's account, with the usual limit of open files.
func (n *SoleNode) RunAsAccount(args ...string) (string, error) {
	if n.Account == 0 {
		args = slices.Concat(n.Under, []string{n.Binary}, args)
		return Command(args[0], nil, args[1:]...)
	}
	id, groups := fmt.Sprint(n.Account), "--clear-groups"
	if n.Group != 0 {
		groups = fmt.Sprint("--groups=", n.Group)
	}
	args = append([]string{
		"prlimit", "--nofile=1024:", "setpriv", "--reuid", id, "--regid", id, groups,
		"env", "-i", "-C", n.Dir, "HOME=" + n.Dir, "XDG_RUNTIME_DIR=" + n.Dir, "PATH=/usr/local/bin:/usr/bin:/bin",
		n.Binary,
	}, args...)
	args = slices.Concat(n.Under, args)
	if n.Account == rangeAccount {
		const script = `mount --bind "$0" /etc/subuid && mount --bind "$0" /etc/subgid && exec "$@"`
		args = append([]string{"unshare", "--mount", "sh", "-c", script, filepath.Join(n.Dir, "subid")}, args...)
	}
	return Command(args[0], nil, args[1:]...)
}
