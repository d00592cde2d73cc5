package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	labStartTimeout = 60 * time.Second
	labReadyTimeout = 60 * time.Second
	// labStopTimeout leaves time for a node's final snapshots, also if their keepers stop meanwhile.
	labStopTimeout = 3 * time.Minute
)

// start starts a node and waits until it is ready. from says how it joins; it is nil for the first node and for nodes
// that are already members.
func (l *lab) start(ctx context.Context, n *labNode, from *command.JoinInfo) error {
	if n.Process.Alive() {
		return nil
	}
	o := n.options(&l.labState)
	if from != nil && !n.Joined {
		o.Join, o.Token = from.Addr, from.Token(n.role())
	}
	ctx, cancel := context.WithTimeoutCause(ctx, labStartTimeout, fmt.Errorf("not ready after %v", labStartTimeout))
	defer cancel()
	node, err := local.Spawn(ctx, o, n.logPath())
	if err != nil {
		return fmt.Errorf("start %s: %w%s", n.Name, err, takenAddrHint(ctx, o.ListenAddr))
	}
	if n.Process, err = nodelock.FindProcess(node.PID); err != nil {
		return fmt.Errorf("start %s: it exited right after starting; its log is %s", n.Name, n.logPath())
	}
	n.Joined, n.alone, n.waiting = true, node.Info.Alone, node.Info.Waiting
	if node.Info.Problem != "" {
		return fmt.Errorf("%s runs, but %s", n.Name, node.Info.Problem)
	}
	return nil
}

// takenAddrHint returns a line for the error of a node that has not started, if another program listens at its address.
// The node advises flags for other addresses, which a lab does not have.
func takenAddrHint(ctx context.Context, addr string) string {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return ""
	}
	conn.Close()
	return fmt.Sprintf("\nA lab cannot use other addresses. If another lab has %s, end it first with "+
		"`meshswarm lab down`, and its --dir if it has one.", addr)
}

// startAll starts the first manager, then the other managers one after another, then all workers at once.
func (l *lab) startAll(ctx context.Context) error {
	defer l.save()
	// Members may need each other to get ready (a majority of managers), so they start at once.
	if err := eachNode(l.Nodes, func(n *labNode) error {
		if !n.Joined {
			return nil
		}
		return l.start(ctx, n, nil)
	}); err != nil {
		return err
	}
	if !slices.ContainsFunc(l.Nodes, func(n *labNode) bool { return n.Joined }) {
		if err := l.start(ctx, l.Nodes[0], nil); err != nil {
			return err
		}
	}
	from, err := l.awaitJoinInfo(ctx)
	if err != nil {
		return err
	}
	for _, n := range l.Nodes {
		if n.Manager {
			if err := l.start(ctx, n, &from); err != nil {
				return err
			}
		}
	}
	return eachNode(l.Nodes, func(n *labNode) error { return l.start(ctx, n, &from) })
}

// eachNode calls do for all nodes at once and waits for all of them, so that a failure does not leave the others half
// done.
func eachNode(nodes []*labNode, do func(n *labNode) error) error {
	failures := make([]error, len(nodes))
	var all sync.WaitGroup
	for i, n := range nodes {
		all.Go(func() { failures[i] = do(n) })
	}
	all.Wait()
	return errors.Join(failures...)
}

// waitReady returns when the first node sees all nodes ready.
func (l *lab) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, labReadyTimeout)
	defer cancel()
	node, err := command.DialHost(l.Nodes[0].host())
	if err != nil {
		return err
	}
	defer node.Close()
	for {
		nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
		if err == nil {
			err = l.notReady(nodes)
		}
		if err == nil {
			return nil
		}
		if ctxtime.Sleep(ctx, 200*time.Millisecond) != nil {
			return fmt.Errorf("wait for the nodes to be ready: %w; their logs are in %s", err,
				filepath.Join(l.dir, "node*", "log"))
		}
	}
}

func (l *lab) notReady(nodes []swarm.Node) error {
	states := map[string]swarm.NodeState{}
	for _, n := range nodes {
		if states[n.Description.Hostname] != swarm.NodeStateReady {
			states[n.Description.Hostname] = n.Status.State
		}
	}
	for _, n := range l.Nodes {
		switch state, known := states[n.Name]; {
		case !known:
			return fmt.Errorf("%s has not joined", n.Name)
		case state != swarm.NodeStateReady:
			return fmt.Errorf("%s is %s", n.Name, state)
		}
	}
	return nil
}

// kill ends a node's process without a request to the node.
func (l *lab) kill(ctx context.Context, n *labNode) error {
	if err := n.Process.Signal(syscall.SIGKILL); err != nil {
		return fmt.Errorf("kill %s: it is not running", n.Name)
	}
	if err := n.Process.Wait(ctx); err != nil {
		return err
	}
	for { // its agent ends a moment later, and holds the lock until then
		if last, _ := nodelock.LastOwner(n.dataDir()); !last.Locked {
			return nil
		}
		if ctxtime.Sleep(ctx, 10*time.Millisecond) != nil {
			return fmt.Errorf("wait for the agent of %s to end: %w", n.Name, context.Cause(ctx))
		}
	}
}

// stopAll stops all running nodes, with their tasks.
func (l *lab) stopAll(ctx context.Context) error {
	return eachNode(l.Nodes, func(n *labNode) error { return l.stop(ctx, n) })
}

func (l *lab) stop(ctx context.Context, n *labNode) error {
	if !n.Process.Alive() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, labStopTimeout)
	defer cancel()
	node, err := command.DialHost(n.host())
	if err != nil {
		return err
	}
	defer node.Close()
	if _, err := local.RequestDown(ctx, node, io.Discard); err != nil {
		return fmt.Errorf("stop %s: %w", n.Name, err)
	}
	if err := n.Process.Wait(ctx); err != nil {
		return fmt.Errorf("stop %s: %w", n.Name, err)
	}
	return nil
}

// forget removes the nodes' containers from the engine, their directories and the lab's file. It first kills the
// processes of nodes that still run.
func (l *lab) forget(ctx context.Context, force bool) error {
	var failures []error
	for _, n := range l.Nodes {
		if n.Process.Alive() {
			failures = append(failures, l.kill(ctx, n))
		}
		if err := agent.Purge(ctx, n.dataDir(), l.DockerHost); err != nil && !force {
			failures = append(failures, fmt.Errorf("clean up after %s: %w", n.Name, err))
			continue
		}
		if err := agent.RemoveBuiltinEngine(ctx, n.dataDir()); err != nil {
			failures = append(failures, fmt.Errorf("clean up after %s: %w", n.Name, err))
			continue
		}
		if at := mountBelow(n.dir); at != "" {
			failures = append(failures, fmt.Errorf("clean up after %s: %s is mounted, and would lose its data: "+
				"umount it first", n.Name, at))
			continue
		}
		failures = append(failures, os.RemoveAll(n.dir))
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	l.Nodes = nil
	if err := os.Remove(l.path()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.Remove(filepath.Join(l.dir, "lab.lock")); err != nil {
		return err
	}
	// A directory with other content stays.
	if err := os.Remove(l.dir); err != nil && !errors.Is(err, syscall.ENOTEMPTY) {
		return err
	}
	return nil
}

// mountBelow returns a mount point inside a directory, "" if there is none. It is the volume of a CSI plugin, whose
// files do not belong to the lab.
func mountBelow(dir string) string {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return "" // not on Linux, so there are no such mounts
	}
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > 4 && strings.HasPrefix(f[4], filepath.Clean(dir)+"/") {
			return f[4]
		}
	}
	return ""
}
