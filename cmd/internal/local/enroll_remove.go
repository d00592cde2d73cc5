package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// bootDataDir finds the data directory in the result of bootStatus.
var bootDataDir = lazyregexp.New(`'--data-dir' '([^']+)'`)

// installedDataDir returns dir, or if that is empty, the directory of the node that starts at boot, or the default one.
func installedDataDir(ctx context.Context, dir string) (string, error) {
	if found := bootDataDir.FindStringSubmatch(unescapePercent.Replace(bootStatus(ctx))); found != nil {
		dir = cmp.Or(dir, found[1])
	}
	return filepath.Abs(cmp.Or(dir, command.DefaultDataDir()))
}

// answerRemoval is what this machine does for one request of `node rm`.
func answerRemoval(ctx context.Context, r enroll.Removal) (result enroll.Result, err error) {
	unlock, err := lockHome(ctx)
	if err != nil {
		return enroll.Result{}, err
	}
	defer unlock()
	dir, err := installedDataDir(ctx, r.DataDir)
	if err != nil {
		return result, err
	}
	last, err := nodelock.LastOwner(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return result, fmt.Errorf("%s is not the data directory of a node of this account: %w", dir, err)
	}
	if err := checkOwnDir(dir, leaveAlone); err != nil {
		return result, err
	}
	if !r.Uninstall {
		member := agent.ReadLastMembership(dir)
		if member.NodeID == "" {
			self, _ := os.Executable() // without it, only the socket shows another node
			other := cmp.Or(nodeAt(ctx, command.AccountSocket(), dir), otherNode(self, dir, last))
			if err := checkNoMember(r, dir, last, member, other); err != nil {
				return result, err
			}
		}
		return enroll.Result{NodeID: member.NodeID, MemberOf: member.SwarmID, More: true}, nil
	}
	var said strings.Builder
	// A login that breaks must not leave half a node.
	err = uninstall(context.WithoutCancel(ctx), &command.Program{Out: &said, Err: &said}, dir, last,
		removal{force: true, volumes: r.Volumes, delisted: true})
	return enroll.Result{Notes: strings.FieldsFunc(said.String(), func(c rune) bool { return c == '\n' })}, err
}

// nodeAt describes the node that answers at a socket; "" if there is none, or if its data directory is dir.
func nodeAt(ctx context.Context, socket, dir string) string {
	node, err := command.DialHost("unix://" + socket)
	if err != nil {
		return ""
	}
	defer node.Close()
	if its := dataDirOf(ctx, node); its != "" && its != dir {
		return "the node of " + its
	}
	return ""
}

// checkNoMember refuses a machine on which no membership was found in dir, but which may be in a swarm nevertheless.
// other describes another node on it.
func checkNoMember(r enroll.Removal, dir string, last nodelock.Owner, member agent.LastMembership, other string) error {
	switch {
	case member.Err != nil:
		return fmt.Errorf("its membership cannot be read, so the swarm may need it: %w. To give it up, run `meshswarm "+
			"node rm --force NODE` with its node's name; then delete %s there, and run `meshswarm uninstall "+
			"--data-dir %s` there", member.Err, filepath.Join(dir, "certificates"), output.ShellWord(dir))
	case other != "" && (r.DataDir == "" || last.Socket == ""):
		return fmt.Errorf("%s holds no member of a swarm, but the machine has %s: name the data directory of the node "+
			"to remove with --data-dir", dir, other)
	case last.Socket == "" && !r.Force:
		return fmt.Errorf("there is no node in %s: name its data directory with --data-dir, or if the machine has no "+
			"node, add --force to remove only the binary", dir)
	}
	return nil
}
