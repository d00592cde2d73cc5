package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
)

// demotionTime is how long uninstall waits for a demoted manager to become a worker.
const demotionTime = 20 * time.Second

// checkNotNeeded refuses to remove a manager that other nodes rely on. A stopped manager still counts when the others
// need a majority.
func checkNotNeeded(ctx context.Context, dir string, last nodelock.Owner, member agent.LastMembership) error {
	const (
		start    = "start it (`meshswarm up --detach`), "
		locked   = "this node is a locked manager, which others may need for their majority: "
		unlock   = "unlock it (`meshswarm swarm unlock`), and "
		handOver = "promote another one (`meshswarm node promote NODE`) and demote this one, remove nodes that are " +
			"gone (`meshswarm node rm NODE`), or end the swarm with `meshswarm leave --force`"
	)
	demote := "demote it first (`meshswarm node demote " + member.NodeID + "`), or remove it from the swarm with " +
		"`meshswarm leave --force`"
	refuse := func(format string, args ...any) error {
		return errors.New(command.ForNode(fmt.Sprintf(format, args...), dir, last.Socket))
	}
	switch {
	case !member.Manager:
		return nil
	case last.Runs(ctx):
	case member.Managers > 1:
		return refuse("this node was one of %d managers when it stopped, and the others may need it for their "+
			"majority: %sand %s", member.Managers, start, demote)
	case member.Nodes > 1:
		return refuse("this node was the only manager of %d nodes when it stopped: %sthen %s", member.Nodes, start,
			handOver)
	case member.Locked:
		return refuse("%s", locked+start+unlock+demote)
	default:
		return nil
	}
	node, err := command.DialHost("unix://" + last.Socket)
	if err != nil {
		return err
	}
	defer node.Close()
	if awaitDemotion(ctx, node, dir, member.NodeID) {
		return nil
	}
	info, err := node.Info(ctx)
	if err != nil {
		return err
	}
	switch s := info.Swarm; {
	case s.LocalNodeState == swarm.LocalNodeStateLocked:
		return refuse("%s", locked+unlock+demote)
	case s.Nodes == 1, !s.ControlAvailable && member.Managers < 2:
		return nil
	case s.Managers == 1:
		return refuse("this node is the only manager of a swarm with other nodes: %s", handOver)
	}
	return refuse("this node manages a swarm with other nodes: %s", demote)
}

// awaitDemotion reports whether a manager has just been demoted. If so, it waits until the node is a worker.
func awaitDemotion(ctx context.Context, node *client.Client, dir, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, demotionTime)
	defer cancel()
	for {
		if now := agent.ReadLastMembership(dir); now.NodeID == id && !now.Manager {
			return true
		}
		if info, err := node.Info(ctx); err != nil || info.Swarm.LocalNodeState == swarm.LocalNodeStateLocked {
			return false
		}
		// A manager that is leaving may answer with an error.
		if n, _, err := node.NodeInspectWithRaw(ctx, id); err == nil && n.Spec.Role == swarm.NodeRoleManager {
			return false
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// otherNode describes a node that needs the binary at the path program, other than the node of dir; "" if none is
// known. Among stopped nodes, only the one in the default data directory can be found.
func otherNode(program, dir string, last nodelock.Owner) string {
	if _, err := os.Stat(filepath.Join(command.DefaultDataDir(), "node.json")); err == nil &&
		dir != command.DefaultDataDir() {
		return "the node of " + command.DefaultDataDir()
	}
	for _, process := range processesOf(program) {
		args, _ := os.ReadFile(process + "/cmdline")
		status, _ := os.ReadFile(process + "/status")
		// The node of dir consists of its parent process and that process's agents.
		itself := last.Locked && strings.Contains(string(status), "Pid:\t"+strconv.Itoa(last.PID)+"\n")
		if strings.Contains(string(args), "\x00up\x00") && !itself {
			return "the node that runs as process " + filepath.Base(process)
		}
	}
	return ""
}

// processesOf returns the directories in /proc of the account's processes that run a binary.
func processesOf(program string) []string {
	own, err := os.Stat(program)
	if err != nil {
		return nil
	}
	all, _ := filepath.Glob("/proc/[0-9]*")
	return slices.DeleteFunc(all, func(process string) bool {
		exe, err := os.Stat(process + "/exe")
		return err != nil || !os.SameFile(exe, own)
	})
}
