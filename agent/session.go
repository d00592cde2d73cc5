package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/meshswarm/meshswarm/agent/manager"
	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/node/dataplane"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/mesh/relay"
	"github.com/meshswarm/meshswarm/state"
)

// leaderSession is the node's session with the leader. It passes on what the session learns besides assignments: that
// it has begun or ended, the swarm's level and CAs, and that the node is no member any more.
type leaderSession struct {
	*dispatch.Client
	settings    config.Settings
	member      *member
	identity    *currentIdentity
	renew       func() // the certificate
	assignments *dataplane.Assignments
	relays      *relay.Client
	siteKeys    *cert.Keyring
	worker      *worker.Worker
	executor    *executor.Executor
	supervisor  *manager.Supervisor

	connected atomic.Bool
	// end makes run return an error. Only what the session calls may use it.
	end context.CancelCauseFunc
	// removed is closed when the node learns that it was removed from the swarm, or is a clone. why holds the reason by
	// then.
	removed chan struct{}
	why     string
}

// run keeps the session with the leader. A node that was removed from the swarm, or is a clone, stops
// its tasks and closes its published ports. Its socket stays open, so that `meshswarm` can show the reason and make the
// node leave.
func (s *leaderSession) run(ctx context.Context) error {
	session, end := context.WithCancelCause(ctx)
	defer end(nil)
	s.end = end

	err := s.Run(session)
	if cause := context.Cause(session); errors.Is(cause, state.ErrOldSwarm) {
		return cause
	}

	what, endManager := "this node was removed from the swarm", s.supervisor.Disable
	if errors.Is(err, dispatch.ErrClone) { // the other node may be the clone, so a manager keeps its state
		what, endManager = "the swarm refuses this node", func() error { s.supervisor.Suspend(); return nil }
	} else if !errors.Is(err, rpc.ErrRemoved) {
		return err
	}
	s.settings.Logger.Error(what, "err", err)
	s.why = err.Error()
	close(s.removed)
	s.executor.Disconnect()
	return errors.Join(endManager(), s.worker.Stop(ctx), s.assignments.Clear(s.settings.Path(datadir.Assignments)))
}

// setConnected records the address of the session's leader, which is empty without a session. When a session begins or
// ends, the connections to relays are checked too, because the same network change may have affected them.
func (s *leaderSession) setConnected(addr string) {
	s.siteKeys.SetLeader(addr)
	if addr != "" {
		s.worker.ReportAll()
	}
	if s.connected.Swap(addr != "") != (addr != "") {
		s.relays.Check()
	}
}

// setLevel records the swarm's level, which the leader has sent. An old leader ends the node. It can only be one that
// did not answer when the node converted its directory.
func (s *leaderSession) setLevel(level int) {
	if level < state.Oldest {
		s.end(state.ErrOldSwarm)
		return
	}
	s.member.setLevel(level)
}

// trust stores the root CAs that the leader has sent. If that fails, it requests a renewal of the certificate, which
// brings the CAs again.
func (s *leaderSession) trust(rootsPEM []byte) {
	if err := s.identity.trust(rootsPEM); err != nil {
		s.settings.Logger.Warn("change the CAs that this node trusts", "err", err)
		s.renew()
		return
	}
	s.Refresh()
}

// content fetches a secret or config for a task (executor.Content).
func (s *leaderSession) content(
	ctx context.Context, task string, kind state.Kind, id string,
) ([]byte, state.ContentForm, error) {
	c, err := s.Content(ctx, dispatch.ContentRequest{TaskID: task, Kind: kind, ID: id})
	if errors.Is(err, rpc.ErrNotFound) {
		err = fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return c.Data, c.Form, err
}

// stepDown passes the leadership to another manager, and waits for a session with the new leader. That leader can then
// be told that this node will come back after the upgrade.
func (s *leaderSession) stepDown(ctx context.Context) {
	c := s.supervisor.Cluster()
	if c == nil || !c.IsLeader() {
		return
	}
	if err := c.StepDown(ctx); err != nil {
		s.settings.Logger.Warn("step down before the upgrade", "err", err)
	}
	ctx, cancel := context.WithTimeout(ctx, nextLeaderTime)
	defer cancel()
	for !c.IsLeader() && ctxtime.Sleep(ctx, 10*time.Millisecond) == nil {
		id, addr := c.Leader()
		if id != s.member.identity.NodeID() && s.connected.Load() && s.Leader() == addr {
			return
		}
	}
}
