package local

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// unitTimeout is how long a node may take to answer after systemd has started it.
const unitTimeout = 3 * time.Minute

// errStays is wrapped by the error of moveToUnit if the node still runs where it did, and has not been disturbed.
var errStays = errors.New("the running node stays outside of its unit until the next boot")

// moveToUnit restarts the node of a data directory under systemd if a login or cron has started it, so that it survives
// a logout and stops gracefully at a shutdown. Its tasks keep running. It reports whether the node has restarted, and
// does nothing without a running node or an enabled unit. If the unit fails, the binary at the path program starts the
// node in the background again.
func moveToUnit(ctx context.Context, s systemd, program, dataDir string) (moved bool, err error) {
	last, err := nodelock.LastOwner(dataDir)
	if err != nil {
		return false, err
	}
	if !last.Runs(ctx) || !s.startsAtBoot(ctx) || s.runs(ctx, last.PID) {
		return false, nil
	}
	if err := checkMovable(ctx, s, dataDir, last); err != nil {
		return false, fmt.Errorf("%w: %w", errStays, err)
	}

	ctx = context.WithoutCancel(ctx) // the node must not stay down
	if err := terminate(ctx, last); err != nil {
		return false, err
	}
	err = startUnit(ctx, s, dataDir)
	if err == nil {
		return true, nil
	}
	_, _ = s.control(ctx, "stop", s.name()) // or systemd would keep trying
	if _, again := runTool(ctx, "", program, "up", "--detach", "--no-swarm", "--data-dir", dataDir); again != nil {
		return false, fmt.Errorf("start the node in its unit: %w; it does not start outside either: %w", err, again)
	}
	return false, fmt.Errorf("start the node in its unit: %w; it runs in the background again", err)
}

// checkMovable returns an error if restarting the node in the unit would do harm.
func checkMovable(ctx context.Context, s systemd, dataDir string, node nodelock.Owner) error {
	if own := findUnit(ctx, node.PID); own.isMain {
		return fmt.Errorf("it is the service %s: disable either that or %s", own.name, s.name())
	}
	if s.show(ctx, s.name(), "ActiveState")["ActiveState"] == "active" {
		return fmt.Errorf("%s runs another node", s.name())
	}
	if agent.ReadLastMembership(dataDir).Locked && localState(ctx, node.Socket) != swarm.LocalNodeStateLocked {
		return fmt.Errorf("a restart would lock this manager: to move it now, run `kill %d`, `%s` and `meshswarm "+
			"swarm unlock`", node.PID, s.commandLine("start", s.name()))
	}
	return nil
}

// terminate ends the processes of a node, and leaves its tasks running.
func terminate(ctx context.Context, running nodelock.Owner) error {
	node, err := command.DialHost("unix://" + running.Socket)
	if err != nil {
		return err
	}
	defer node.Close()
	if err := unix.Kill(running.PID, unix.SIGTERM); err != nil {
		return fmt.Errorf("stop the node: %w", err)
	}
	return awaitExit(ctx, node)
}

// startUnit returns when the unit's node answers, and has had time to return to its swarm.
func startUnit(ctx context.Context, s systemd, dataDir string) error {
	if _, err := s.control(ctx, "start", s.name()); err != nil {
		return err
	}
	node, err := awaitUnitsNode(ctx, s, dataDir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for localState(ctx, node.Socket) == swarm.LocalNodeStatePending {
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			break // `status` says what the node waits for
		}
	}
	return nil
}

// awaitUnitsNode returns the node that systemd has started, once it answers. Its socket may differ from the one before,
// because a node that cron has started had no runtime directory.
func awaitUnitsNode(ctx context.Context, s systemd, dataDir string) (nodelock.Owner, error) {
	ctx, cancel := context.WithTimeout(ctx, unitTimeout)
	defer cancel()
	for {
		if node, _ := nodelock.LastOwner(dataDir); node.Runs(ctx) { // the node may be writing the file
			return node, nil
		}
		_, inactive := s.control(ctx, "is-active", "--quiet", s.name())
		if inactive != nil || ctxtime.Sleep(ctx, 200*time.Millisecond) != nil {
			return nodelock.Owner{}, fmt.Errorf("the node has not started again: its log in %s says why", dataDir)
		}
	}
}

// noteUnit prints a note if a node that was started by hand has a systemd unit that it should run in.
func noteUnit(ctx context.Context, p *command.Program, dataDir string) {
	s := newSystemd()
	if s.isWrittenFor(dataDir) && s.startsAtBoot(ctx) {
		fmt.Fprintf(p.Err, "note: the node runs outside of its systemd unit, which a shutdown would wait for. "+
			"To move it there: %s\n", bootOnCommand(dataDir))
	}
}

func bootOnCommand(dataDir string) string {
	if dataDir == command.DefaultDataDir() {
		return "meshswarm boot on"
	}
	return "meshswarm boot on --data-dir " + output.ShellWord(dataDir)
}

// localState returns the state of the node at a socket, or "" if it does not answer.
func localState(ctx context.Context, socket string) swarm.LocalNodeState {
	node, err := command.DialHost("unix://" + socket)
	if err != nil {
		return ""
	}
	defer node.Close()
	info, _ := node.Info(ctx)
	return info.Swarm.LocalNodeState
}
