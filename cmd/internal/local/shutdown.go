package local

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

const (
	// unitCheckInterval is how often a node reads the settings of its unit, which root may change at any time.
	unitCheckInterval = 30 * time.Second

	systemBus = "unix:path=/run/dbus/system_bus_socket"
	busDaemon = "org.freedesktop.DBus"
	logind    = "org.freedesktop.login1"
)

// shutdownWatch knows how the machine's shutdown will treat the node, and whether it has begun.
type shutdownWatch struct {
	log *slog.Logger
	// pid is the node's process, which is the agent's parent.
	pid int

	lastUnit  atomic.Value // a unit
	announced atomic.Bool
}

// run calls stopNode when a shutdown begins in which systemd would not stop the node in order, as under cron. Such a
// node gets its SIGTERM only after the network is gone. run returns at the latest when ctx ends.
func (w *shutdownWatch) run(ctx context.Context, stopNode func()) {
	if !newSystemd().booted {
		return
	}
	for warned := false; ; {
		u := findUnit(ctx, w.pid)
		w.lastUnit.Store(u)
		if u.shutdownRisk() == api.ShutdownUnordered {
			err := awaitShutdown(ctx)
			if err == nil {
				w.announced.Store(true)
				stopNode()
				return
			}
			if ctx.Err() == nil && !warned {
				w.log.Warn("the node will not notice a shutdown in time: run `meshswarm doctor`", "err", err)
				warned = true
			}
		}
		if ctxtime.Sleep(ctx, unitCheckInterval) != nil {
			return
		}
	}
}

// risk returns the latest result of the check of the unit. It implements config.Config.ShutdownRisk.
func (w *shutdownWatch) risk() (risk string, stopTime time.Duration) {
	u, _ := w.lastUnit.Load().(unit)
	return u.shutdownRisk(), u.stopTime
}

// shuttingDown reports whether the systemd of the machine or of the account is stopping all its units. The node asks
// systemd itself, so that this works in any unit. A machine that shuts down is busy, so the answer may take up to half
// of a unit's default stop timeout.
func (w *shutdownWatch) shuttingDown(ctx context.Context) (bool, error) {
	if w.announced.Load() {
		return true, nil
	}
	// After all units have stopped, systemd-shutdown replaces systemd, and signals the processes that are left.
	if init, _ := os.ReadFile("/proc/1/comm"); strings.HasPrefix(string(init), "systemd-shutdow") {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, leastStopTime/2)
	defer cancel()
	for _, manager := range []string{"--user", "--system"} {
		if manager == "--user" && command.IsRoot() {
			continue
		}
		if systemState(ctx, manager) == "stopping" {
			return true, nil
		}
	}
	return false, ctx.Err()
}

// systemState returns the state of one of systemd's managers, or "" if it gives none. When systemd ends a login, it
// also signals the processes that start meanwhile. That can hit systemctl, which is then run again.
func systemState(ctx context.Context, manager string) string {
	const pause = 50 * time.Millisecond
	for {
		out, err := exec.CommandContext(ctx, "systemctl", manager, "is-system-running").Output() // 1 unless "running"
		if !endedByStopSignal(err) {
			return strings.TrimSpace(string(out))
		}
		if ctxtime.Sleep(ctx, pause) != nil {
			return ""
		}
	}
}

// endedByStopSignal reports whether a command has died of a signal with which systemd stops a unit.
func endedByStopSignal(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return false
	}
	status, _ := exit.Sys().(syscall.WaitStatus)
	return status.Signal() == syscall.SIGTERM || status.Signal() == syscall.SIGHUP
}

// awaitShutdown returns nil when logind announces a shutdown, which it does before any unit stops.
func awaitShutdown(ctx context.Context) error {
	bus, err := dbus.Connect(systemBus, dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("connect to the system bus: %w", err)
	}
	defer bus.Close()
	signals := make(chan *dbus.Signal, 8)
	bus.Signal(signals)
	err = errors.Join(
		bus.AddMatchSignal(dbus.WithMatchSender(logind), dbus.WithMatchMember("PrepareForShutdown")),
		bus.AddMatchSignal(dbus.WithMatchSender(busDaemon), dbus.WithMatchMember("NameOwnerChanged"),
			dbus.WithMatchArg(0, logind)))
	if err != nil {
		return fmt.Errorf("subscribe to logind: %w", err)
	}
	var owner string
	_ = bus.BusObject().Call(busDaemon+".GetNameOwner", 0, logind).Store(&owner) // at boot, it may come later
	if !hearsShutdown(signals, owner) {
		return errors.New("the system bus has closed the connection")
	}
	return nil
}

// hearsShutdown reads signals until logind announces a shutdown, or until the channel is closed. Any account can send
// signals, so only those from owner count, which is the bus name of logind's connection.
func hearsShutdown(signals <-chan *dbus.Signal, owner string) bool {
	for s := range signals {
		switch {
		case s.Sender == busDaemon && s.Name == busDaemon+".NameOwnerChanged" && len(s.Body) == 3:
			owner, _ = s.Body[2].(string)
		case s.Sender == owner && s.Name == logind+".Manager.PrepareForShutdown" && len(s.Body) == 1:
			if begins, _ := s.Body[0].(bool); begins {
				return true
			}
		}
	}
	return false
}

// ShutdownFinding describes what the machine's shutdown would do to a running node, and the remedy. Both are empty if
// the node would stop in order. grace is the longest grace period of its tasks.
func ShutdownFinding(ctx context.Context, pid int, grace time.Duration) (found, fix string) {
	const moveIt = "meshswarm boot on"
	u := findUnit(ctx, pid)
	switch risk := u.shutdownRisk(); {
	case risk == "" && (u.stopTime == 0 || grace < u.stopTime):
		return "", ""
	case risk == api.ShutdownUnordered:
		found = "the node runs in " + u.name + ", for which a shutdown does not wait: the network may be gone " +
			"before its final snapshots are sent"
		fix = moveIt
	default:
		found = fmt.Sprintf("%s gives the node only %s to stop its tasks and send its final snapshots",
			u.limitedBy, u.stopTime)
		if grace >= u.stopTime {
			found += fmt.Sprintf(", but a task has a stop_grace_period of %s", grace)
		}
		fix = "raise TimeoutStopSec of " + u.limitedBy
		if !u.isMain {
			fix = moveIt
		}
	}
	needsRoot := len(systemdSteps(ctx)) > 0
	switch {
	case needsRoot && fix == moveIt:
		fix = "run the step for root (below), and then: " + moveIt
	case needsRoot && strings.HasPrefix(u.limitedBy, "user@") && grace < fullStopTime:
		fix = "run the step for root (below)"
	}
	return found, fix
}
