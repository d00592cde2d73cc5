package parent

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent/node/handover"
)

// returnTimeout is how long an agent of the old program may take to take over from a new one that has failed. It is
// long, because the new one may have failed for being slow on this machine, and the node ends after it.
const returnTimeout = 5 * time.Minute

// errStopped: the node is to end, by a signal or because an agent was told to (`meshswarm down`).
var errStopped = errors.New("the node was stopped")

// upgrade replaces the current agent by one of another program. If that succeeds, it does not return: the new program
// continues as the parent.
func (p *parent) upgrade(u Upgrade) {
	old := p.current
	next, asked, err := p.replace(old, u.Program, kindHealthy, u.Timeout)
	if err == nil {
		err = p.install(u.Program)
	}
	if err != nil && u.Program != p.Program {
		_ = os.Remove(u.Program)
	}
	switch {
	case err == nil:
		p.current = next
		p.execInstalled()
		p.announce("")
	case errors.Is(err, errStopped):
		p.log(slog.LevelWarn, "the upgrade is given up", err)
		p.stop()
		p.current = next
	case !asked:
		p.discard(next)
		p.announce(err.Error())
	default:
		p.goBack(old, next, err)
	}
}

// replace starts program as a new agent, lets it take over from the agent from, and waits until it sends a report of
// this kind. asked reports whether from was told to hand over, and so no longer serves the node.
func (p *parent) replace(from *agent, program, kind string, timeout time.Duration) (a *agent, asked bool, err error) {
	limit := time.Now().Add(timeout)
	if a, err = p.start(program, kindNext); err != nil {
		return nil, false, err
	}
	if err := p.await(a, limit, func() bool { return a.last.Kind == kindStarted }); err != nil {
		return a, false, err
	}
	theirs, its, err := handover.Pair()
	if err != nil {
		return a, false, err
	}
	from.send(message{Kind: kindHandOver}, theirs)
	a.send(message{Kind: kindTakeOver}, its)
	handover.Close(theirs, its)
	hasReported := func() bool {
		if kind == kindTookOver && a.tookOver { // a later report may have replaced that one in a.last
			return true
		}
		return a.last.Kind == kind
	}
	return a, true, p.await(a, limit, hasReported)
}

// await handles events until done returns true. It fails if the new agent a ends, hangs or exceeds the limit, or if the
// node is stopped. It kills an agent that hangs.
func (p *parent) await(a *agent, limit time.Time, done func() bool) error {
	tick := time.NewTicker(Heartbeat)
	defer tick.Stop()
	heard, silent := a.heard, time.Duration(0)
	for {
		switch {
		case p.stopping, p.current.wentDown(), a.tookOver && a.wentDown():
			return errStopped
		case a.ended():
			return errors.New("the new agent " + a.end())
		case !a.exited && done():
			return nil
		case silent > silence:
			p.discard(a)
			return errors.New("the new agent hangs")
		case time.Now().Before(limit):
		case a.last.Text == "":
			return errors.New("the new agent has not taken over in time")
		default:
			return errors.New("the new agent is not healthy in time: " + a.last.Text)
		}
		began := time.Now()
		p.next(tick.C)
		silent += min(time.Since(began), Heartbeat) // a longer gap means that the whole machine was paused
		if a.heard.IsZero() || a.heard != heard {
			heard, silent = a.heard, 0
		}
	}
}

// discard kills an agent, if there is one, and waits for its end.
func (p *parent) discard(a *agent) {
	if a == nil {
		return
	}
	for p.kill(unix.SIGKILL, a); !a.ended(); {
		p.next(nil)
	}
}

// goBack undoes an upgrade by starting an agent of the parent's own, old binary. That agent takes over from the failed
// one if it serves the node and still runs, so that its connections survive, too. Otherwise it takes over from old. If
// that fails as well, the node ends.
func (p *parent) goBack(old, failed *agent, why error) {
	for _, from := range []*agent{failed, old} {
		if from == failed && (failed.exited || !failed.tookOver) {
			p.discard(failed)
			continue
		}
		a, _, err := p.replace(from, self, kindTookOver, returnTimeout)
		switch {
		case err == nil:
			p.current = a
			p.announce(why.Error())
			return
		case errors.Is(err, errStopped):
			p.stop()
			p.current = a
			return
		}
		p.discard(a)
		p.discard(failed)
		p.log(slog.LevelError, "the upgrade has failed, and so has the way back", errors.Join(why, err))
	}
	p.current = &agent{exited: true, closed: true, status: 1 << 8}
}

// install makes a program the one that the next start of the node runs.
func (p *parent) install(program string) error {
	if program == p.Program {
		return nil
	}
	if err := os.Rename(program, p.Program); err != nil {
		return fmt.Errorf("install the new program: %w", err)
	}
	if dir, err := os.Open(filepath.Dir(p.Program)); err == nil {
		_ = dir.Sync() // if the rename is lost, the old program starts
		_ = dir.Close()
	}
	return nil
}

// execInstalled replaces the parent's own binary by the newly installed one, and keeps the agents as its children.
// Nothing of the old binary then stays in memory or on disk, and a later failed upgrade goes back to the new one. It
// returns only if that fails.
func (p *parent) execInstalled() {
	s := state{Config: p.Config}
	var err error
	for _, a := range p.agents { // the current one is the newest
		fd, dupErr := a.conn.Dup()
		err = errors.Join(err, dupErr)
		if dupErr == nil {
			defer handover.Close(fd)
			s.Agents = append(s.Agents, runningAgent{PID: a.pid, FD: fd})
		}
	}
	if err == nil {
		err = s.exec(p.Program, os.Args)
	}
	p.log(slog.LevelWarn, "the parent process stays with the old program", err)
}

// announce tells all agents that an upgrade is over, and why it has failed.
func (p *parent) announce(failure string) {
	for _, a := range p.agents {
		a.send(message{Kind: kindOutcome, Text: failure})
	}
}
