package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/errdefs"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/handover"
	"github.com/meshswarm/meshswarm/agent/node/listen"
	"github.com/meshswarm/meshswarm/agent/node/parent"
	"github.com/meshswarm/meshswarm/engine"
)

// reloadTimeout is how long a new agent may take to become healthy after SIGUSR2. It is long, because a signal cannot
// ask for more time on a slow machine.
const reloadTimeout = 3 * time.Minute

// upgrader begins the upgrades of a node, and knows how they have ended (api.Upgrader). The parent carries them out.
type upgrader struct {
	d        *daemon
	programs *binary.Store
	log      *slog.Logger

	mu sync.Mutex
	// busy is true from a request until its outcome, in the old agent and in the new one.
	busy    bool
	request api.Upgrade
	failure string
}

func newPrograms(dataDir, installed string) *binary.Store {
	dir := filepath.Join(dataDir, datadir.Programs)
	return &binary.Store{Dir: dir, Installed: installed, Running: "/proc/self/exe"}
}

func newUpgrader(d *daemon) *upgrader {
	return &upgrader{
		d:        d,
		programs: newPrograms(d.cfg.DataDir, d.cfg.Parent.Program),
		log:      d.cfg.Logger.With("component", "upgrade"),
		busy:     d.cfg.Parent.Next,
	}
}

// Program implements api.Upgrader.
func (u *upgrader) Program(ctx context.Context, inspect bool) (p api.Program, err error) {
	p = api.Program{Version: u.d.cfg.Version, Arch: runtime.GOARCH}
	if m := u.d.membership(); m != nil {
		p.Draining = m.takeover.draining(m.plane)
	}
	u.mu.Lock()
	p.Upgrading, p.Failure = u.busy, u.failure
	u.mu.Unlock()
	if p.SHA256, err = u.programs.RunningSum(); err != nil || !inspect {
		return p, err
	}
	in := u.programs.Inspect(ctx)
	p.Path = u.programs.Installed
	p.NotReplaceable, p.NotReloadable = in.NotReplaceable, in.NotReloadable
	if err := u.d.checkRestart(ctx); err != nil {
		p.NotReady = err.Error()
	}
	p.InstalledSHA256, err = u.programs.InstalledSum()
	return p, err
}

var errUpgrading = errdefs.Conflict(errors.New("an upgrade of this node is in progress: wait for its end"))

func (u *upgrader) isBusy() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.busy
}

// ReceiveProgram implements api.Upgrader.
func (u *upgrader) ReceiveProgram(sum string, r io.Reader) error {
	if u.isBusy() {
		return errUpgrading
	}
	err := u.programs.Receive(sum, r)
	if errors.Is(err, binary.ErrChecksum) {
		return errdefs.InvalidParameter(err)
	}
	return err
}

// RemovePrograms implements api.Upgrader.
func (u *upgrader) RemovePrograms() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.busy {
		return errUpgrading
	}
	return u.programs.Clear()
}

// Upgrade implements api.Upgrader.
func (u *upgrader) Upgrade(ctx context.Context, r api.Upgrade) error {
	if !u.isBusy() && u.programs.Runs(r.SHA256) {
		u.log.Info("nothing to upgrade: the node runs the installed program", "version", u.d.cfg.Version)
		return nil
	}
	u.mu.Lock()
	busy := u.busy
	if !busy {
		u.busy = true
		u.request = r
		u.failure = ""
	}
	u.mu.Unlock()
	if busy {
		return errUpgrading
	}
	if err := u.begin(ctx, r); err != nil {
		u.end(err.Error())
		return errdefs.Conflict(err)
	}
	return nil
}

func (u *upgrader) begin(ctx context.Context, r api.Upgrade) error {
	if err := u.d.checkRestart(ctx); err != nil {
		return err
	}
	if err := u.d.sockets.Keep(); err != nil {
		return err
	}
	version := ""
	path, err := u.programs.Stage(ctx, r.SHA256, func(v binary.Version) error {
		version = v.Version
		return checkSuccessor(v, u.d.cfg.DataDir)
	})
	if err != nil {
		return err
	}
	u.log.Info("upgrade begins", "from", u.d.cfg.Version, "to", version)
	return u.d.cfg.Parent.Upgrade(parent.Upgrade{Program: path, Timeout: r.Timeout})
}

// checkSuccessor returns an error if a binary of this version cannot take over the node of a data directory.
func checkSuccessor(v binary.Version, dataDir string) error {
	kept, _ := config.Load(dataDir) // checkRestart has read it
	switch {
	case v.Handover != parent.Protocol:
		return fmt.Errorf("meshswarm %s cannot take over from a node that runs: install it, and restart the node",
			v.Version)
	case v.Level < kept.Level:
		return fmt.Errorf("meshswarm %s is too old for this swarm, which is at level %d", v.Version, kept.Level)
	}
	return nil
}

// end records the outcome of an upgrade, in the agent that serves the node after it.
func (u *upgrader) end(failure string) {
	u.d.sockets.Release()
	u.mu.Lock()
	u.busy, u.failure = false, failure
	u.mu.Unlock()
	if m := u.d.membership(); m != nil {
		m.facts.Changed() // after the trial, the node reports its own level
	}
	if failure != "" {
		u.log.Error("upgrade has failed: the node keeps its program", "version", u.d.cfg.Version, "err", failure)
		return
	}
	u.log.Info("upgrade is complete", "version", u.d.cfg.Version)
}

// run handles the parent's events until ctx ends, or until this agent has to hand over. In that case it returns the
// connection to the next agent.
func (u *upgrader) run(ctx context.Context) *handover.Conn {
	if !u.d.cfg.Parent.Next {
		if err := u.programs.Clear(); err != nil {
			u.log.Warn("remove what the last upgrade has left", "err", err)
		}
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case e := <-u.d.cfg.Parent.Events:
			switch {
			case e.Successor != nil:
				return e.Successor
			case e.Reload:
				r := api.Upgrade{Timeout: reloadTimeout, DrainTimeout: api.DefaultDrainTimeout}
				if err := u.Upgrade(ctx, r); errors.Is(err, errUpgrading) { // other errors are in the log
					u.log.Warn("SIGUSR2 is ignored", "err", err)
				}
			default:
				if t := u.d.takeover; t.onTrial() {
					close(t.judged)
					if e.Failure != "" {
						awaitHealth(ctx, t.Health, u.d.health)
					}
				}
				u.end(e.Failure)
			}
		}
	}
}

// checkRestart returns an error if no new agent could start now, whatever its binary. An upgrade must not begin then,
// because it could not be undone.
func (d *daemon) checkRestart(ctx context.Context) error {
	m := d.membership()
	if st := d.Status(); st.State != swarm.LocalNodeStateActive && st.State != swarm.LocalNodeStateInactive {
		return fmt.Errorf("the node's state is %q, not \"active\": wait for that, or install the new program and "+
			"restart the node", st.State)
	}
	kept, err := config.Load(d.cfg.DataDir)
	if err == nil && m != nil {
		err = m.settings.CheckAddrs(m.identity.get())
	}
	if err == nil && kept.APIAddr != "" {
		err = listen.TCP{Certs: kept.APICerts}.Check()
	}
	if err == nil && d.builtin != nil && namesHostKernelRuntime(kept.OCIRuntime) {
		_, err = engine.FindNative(kept.OCIRuntime)
	}
	if err == nil {
		err = checkEngine(ctx, d.engine)
	}
	if err != nil {
		return fmt.Errorf("no new agent could start now: %w", err)
	}
	return nil
}

// namesHostKernelRuntime reports whether an --oci-runtime names a runtime other than gVisor: the native one, crun or
// runc.
func namesHostKernelRuntime(flag string) bool {
	return flag != "" && flag != config.RuntimeBuiltin && !engine.IsPlain(flag)
}
