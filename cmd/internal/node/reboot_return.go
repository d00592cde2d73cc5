package node

import (
	"context"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
)

const (
	// unpromptedLogin is the time between two logins for which the swarm gives no reason. It may have missed a quick
	// reboot, and does not know that a manager is locked.
	unpromptedLogin = 30 * time.Second

	machineToReturn = "the machine to return"
	checkMachine    = "check the machine, and run this command again. No other machine was rebooted meanwhile"
)

// awaitLogin waits for a machine that an interrupted run may have left rebooting.
func (r *rebooting) awaitLogin(ctx context.Context, m *machine) error {
	return r.awaitReturn(ctx, m, &returnWatch{}, func(enroll.Result) string { return "" })
}

// awaitBoot waits until a machine has booted again, and its node has started.
func (r *rebooting) awaitBoot(ctx context.Context, m *machine) error {
	watch := &returnWatch{}
	if !m.isDone {
		watch.lastLogin = time.Now()
	}

	return r.awaitReturn(ctx, m, watch, func(found enroll.Result) string {
		switch {
		case found.Boot == m.boot:
			return machineToReturn
		case found.NodeState == swarm.LocalNodeStateLocked:
			return "you to unlock it: meshswarm --host " + m.URL + " swarm unlock"
		case found.NodeState != swarm.LocalNodeStateActive:
			return "its node to start"
		}
		return ""
	})
}

// awaitReturn follows a machine's node through the swarm, and logs in whenever the watch says so. It returns when judge
// finds nothing to wait for in the machine's answer.
func (r *rebooting) awaitReturn(
	ctx context.Context, m *machine, watch *returnWatch, judge func(enroll.Result) (waitsFor string),
) error {
	waitsFor := machineToReturn
	return r.await(ctx, m, 0, checkMachine, func(look context.Context) string {
		if !watch.shouldLogIn(r.presenceOf(look, m), time.Now()) {
			return waitsFor
		}

		// The question to the swarm may have used up the look's time.
		login, cancel := context.WithTimeout(ctx, command.LoginInterval+lookTime)
		defer cancel()
		found, err := m.Maintain(login, enroll.Maintenance{})
		watch.noteLogin(time.Now())

		if err != nil {
			waitsFor = fmt.Sprintf("%s (%v)", machineToReturn, err)
		} else {
			waitsFor = judge(found)
		}
		return waitsFor
	})
}

// presence is what the swarm says about a machine's node.
type presence int

const (
	unknown presence = iota // no manager answers
	away
	present
)

func (r *rebooting) presenceOf(ctx context.Context, m *machine) presence {
	n, _, err := r.swarm.NodeInspectWithRaw(ctx, m.id)
	switch {
	case err != nil:
		r.passOverManager()
		return unknown
	case isAwaited(n, m):
		return away
	}
	return present
}

// returnWatch decides when a rebooting machine is worth a login, because firewalls limit those.
type returnWatch struct {
	lastLogin time.Time
	// wasAway is set if the node has been away since then.
	wasAway bool
}

func (w *returnWatch) shouldLogIn(p presence, now time.Time) bool {
	hasReturned := w.wasAway && p == present
	w.wasAway = w.wasAway || p == away

	pause := unpromptedLogin
	if p == unknown {
		pause = command.LoginInterval
	}
	return hasReturned || now.Sub(w.lastLogin) >= pause
}

func (w *returnWatch) noteLogin(now time.Time) { *w = returnWatch{lastLogin: now} }
