package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/prometheus/procfs"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// shownLines is how much of the output of the user's command is sent back.
const shownLines = 20

// maintenance is what this machine does for `node reboot`.
type maintenance struct {
	// out receives the results that come before the final one.
	out io.Writer
}

func (m maintenance) answer(ctx context.Context, r enroll.Maintenance) (enroll.Result, error) {
	result, err := describeMachine(ctx, r.DataDir)
	switch {
	case err != nil:
		return result, err
	case r.NodeID != "" && r.NodeID != result.NodeID:
		return result, errors.New("its ssh address leads to another machine, or --data-dir is needed: add the right " +
			"address to this command, as ssh://user@host[:port]")
	case !r.Sudo:
		return result, nil
	}

	root := rootShell(r.Password)
	if said, err := root.run(ctx, "true"); err != nil {
		result.AskPassword = wantsPassword(said)
		return result, fmt.Errorf("a reboot needs sudo, which has failed: %s", said)
	}

	unlock, err := lockHome(ctx)
	if err != nil {
		return result, err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx) // a login that breaks must not leave packages half installed

	switch {
	case r.Run != "":
		result.Notes, err = runForUser(ctx, root, r.Run)
	case r.Reboot && r.Boot == result.Boot:
		err = m.reboot(ctx, root)
		result.Inhibited = err != nil && isShutdownInhibited(ctx)
	}
	return result, err
}

func describeMachine(ctx context.Context, dataDir string) (result enroll.Result, _ error) {
	dir, err := installedDataDir(ctx, dataDir)
	if err != nil {
		return result, err
	}
	if result.Boot, err = bootID(); err != nil {
		return result, err
	}

	result.NodeID, result.NodeState = agent.ReadLastMembership(dir).NodeID, nodeState(ctx, dir)
	if config.NoBoot(dir) || !startsAtBoot(ctx) {
		result.NoBoot = "nothing starts it"
	}
	return result, nil
}

// startsAtBoot reports whether `boot on` has set the node up, or the unit of a package is enabled.
func startsAtBoot(ctx context.Context) bool {
	isEnabled := func(manager string) bool {
		_, err := runTool(ctx, "", "systemctl", manager, "is-enabled", "--quiet", "meshswarm")
		return err == nil
	}
	return bootStatus(ctx) != "" || isEnabled("--user") || isEnabled("--system")
}

// bootID returns a text that differs for each boot. A machine that is a container keeps its kernel's ID, and gets only
// a new first process.
func bootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", err
	}

	var started uint64
	if first, err := procfs.NewProc(1); err == nil { // /proc may hide it
		stat, _ := first.Stat()
		started = stat.Starttime
	}
	return fmt.Sprintf("%.8s-%d", id, started), nil
}

// nodeState returns the state of a data directory's node in its swarm, or "" if it does not answer.
func nodeState(ctx context.Context, dir string) swarm.LocalNodeState {
	last, _ := nodelock.LastOwner(dir) // without one, the socket is empty
	node, err := command.DialHost("unix://" + last.Socket)
	if err != nil {
		return ""
	}
	defer node.Close()

	info, _ := node.Info(ctx)
	return info.Swarm.LocalNodeState
}

// runForUser runs the user's command as root, and returns the end of its output.
func runForUser(ctx context.Context, root rootShell, script string) (lines []string, _ error) {
	const failed = "meshswarm: exit code "
	wrapped := "DEBIAN_FRONTEND=noninteractive sh -c 'sudo() { \"$@\"; }; eval \"$0\"' " + output.ShellWord(script) +
		" 2>&1 || echo \"\n" + failed + "$?\""
	out, err := root.run(ctx, wrapped)
	if err != nil {
		return nil, errors.New(out)
	}

	lines = strings.FieldsFunc(out, func(c rune) bool { return c == '\n' || c == '\r' })
	lines = lines[max(0, len(lines)-shownLines):]
	if len(lines) > 0 {
		if code, hasFailed := strings.CutPrefix(lines[len(lines)-1], failed); hasFailed {
			return lines[:len(lines)-1], fmt.Errorf("the command of --run has failed with exit code %s", code)
		}
	}
	return lines, nil
}

func (m maintenance) reboot(ctx context.Context, root rootShell) error {
	step := "reboot"
	if newSystemd().booted {
		step = "systemctl reboot"
	}

	if err := writeResult(m.out, enroll.Result{Step: step}); err != nil {
		return err
	}
	said, err := root.run(ctx, step)
	if err != nil && systemState(ctx, "--system") != "stopping" { // the shutdown may have ended the command
		return fmt.Errorf("`%s` has failed: %s", step, said)
	}
	return nil
}

// isShutdownInhibited reports whether a program, such as an automatic update, has asked logind to refuse shutdowns.
// From systemd 257 on, that stops root, too.
func isShutdownInhibited(ctx context.Context) bool {
	blocked, err := runTool(ctx, "", "busctl", "get-property", "org.freedesktop.login1", "/org/freedesktop/login1",
		"org.freedesktop.login1.Manager", "BlockInhibited")
	return err == nil && strings.Contains(blocked, "shutdown")
}
