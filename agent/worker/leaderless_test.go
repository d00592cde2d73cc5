package worker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
	"github.com/meshswarm/meshswarm/state"
)

// globalTask returns a task that no other node can replace.
func globalTask() state.AssignedTask {
	t := named("global", workertest.NewTask("run"))
	t.Task.Slot = 0
	return t
}

// shutDown runs tasks, and then stops them with their node, which the leader does not hear of.
func (n *node) shutDown(tasks ...state.AssignedTask) {
	n.t.Helper()
	n.assign(tasks...)
	for _, t := range tasks {
		n.wait(t.Task.ID, "running started")
	}
	if err := n.w.Stop(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	n.stop()
	clear(n.reports)
}

// boot starts the node with its last tasks, and without a session.
func (n *node) boot(tasks ...state.AssignedTask) {
	n.leaderless = &worker.Leaderless{
		Assignments:    func() state.Assignments { return state.Assignments{} },
		UnnamedVolumes: func(context.Context, string) ([]string, error) { return nil, nil },
	}
	n.start()
	n.assign(tasks...)
}

// awaitState waits for a state that the node has not reported.
func (n *node) awaitState(t state.AssignedTask, want swarm.TaskState) {
	n.t.Helper()
	n.poll(func() string {
		if got := n.w.Statuses()[t.Task.ID].State; got != want {
			return fmt.Sprintf("%s is %s, want %s", t.Task.ServiceName, got, want)
		}
		return ""
	})
}

func (n *node) wantReports(t state.AssignedTask, want ...string) {
	n.t.Helper()
	// A status that is published while the session begins may be reported twice.
	if got := slices.Compact(n.reported(t.Task.ID)); !slices.Equal(got, want) {
		n.t.Errorf("%s: reported %q, want %q", t.Task.ServiceName, got, want)
	}
}

const replicaWaits = "web.1: it serves no site, and may have been replaced on another node"

func TestLeaderAdoptsRestartedTask(t *testing.T) {
	n, global, replica := newNode(t), globalTask(), workertest.NewTask("run")
	n.shutDown(global, replica)
	n.boot(global, replica)
	n.w.ContinueAlone()
	n.awaitState(global, swarm.TaskStateRunning)
	n.awaitWaiting(replicaWaits)
	n.wantReports(global)

	n.w.ReportAll()
	n.wantReports(global, "running started")
	n.wantReports(replica, "shutdown shutdown")

	// From now on, only the leader replaces tasks.
	n.engine.Exit(global.Task.ID, 1)
	n.awaitWaiting("global: it has ended, and only a leader replaces it",
		"web.1: it has ended, and only a leader replaces it")
}

func TestLeaderStopsRestartedTask(t *testing.T) {
	n, global := newNode(t), globalTask()
	n.shutDown(global)
	n.boot(global)
	n.w.ContinueAlone()
	n.awaitState(global, swarm.TaskStateRunning)
	n.w.ReportAll()
	n.assign(desired(global, swarm.TaskStateShutdown))
	n.wait(global.Task.ID, "shutdown shutdown")
	if n.engine.Running(global.Task.ID) {
		t.Error("the task still runs")
	}
}

func TestLeaderAnswersInTime(t *testing.T) {
	n, global, replica := newNode(t), globalTask(), workertest.NewTask("run")
	n.shutDown(global, replica)
	n.boot(global, replica)
	n.awaitWaiting("global: it is about to start again", replicaWaits)
	n.w.ReportAll()
	n.w.ContinueAlone()
	n.wait(global.Task.ID, "shutdown shutdown")
	n.stop()
	n.wantReports(global, "shutdown shutdown")
}

// The leader would take the task for running, and ignore what holds it up.
func TestLeaderAnswersDuringRestart(t *testing.T) {
	n, global := newNode(t), globalTask()
	n.shutDown(global)
	n.permit = func(context.Context, state.AssignedTask) error { return worker.Temporary(errors.New("not yet")) }
	n.boot(global)
	n.w.ContinueAlone()
	n.awaitState(global, swarm.TaskStateReady)
	n.w.ReportAll()
	n.wait(global.Task.ID, "shutdown shutdown")
}

func TestCrashWithoutLeader(t *testing.T) {
	n, global := newNode(t), globalTask()
	global.Spec.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Millisecond), MaxAttempts: new(uint64(2))}
	n.shutDown(global)
	n.boot(global)
	n.w.ContinueAlone()
	for range 3 {
		n.poll(func() string {
			if !n.engine.Running(global.Task.ID) {
				return "the task does not run"
			}
			return ""
		})
		n.engine.Exit(global.Task.ID, 1)
	}
	n.awaitWaiting("global: its restart policy does not start it again")
}

func TestRestartDelayWithoutLeader(t *testing.T) {
	n, global := newNode(t), globalTask()
	global.Spec.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Hour)}
	n.shutDown(global)
	n.boot(global)
	n.w.ContinueAlone()
	n.awaitState(global, swarm.TaskStateRunning)
	n.engine.Exit(global.Task.ID, 1)
	n.awaitWaiting("global: it starts again after a delay: task: non-zero exit (1)")
	n.w.ReportAll()
	n.wantReports(global, "failed started: task: non-zero exit (1)")
}

// Only admins get the reasons, so they have all details.
func TestWaitingHasDetails(t *testing.T) {
	n, global := newNode(t), globalTask()
	global.Spec.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Hour)}
	n.shutDown(global)
	n.boot(global)
	n.w.ContinueAlone()
	n.awaitState(global, swarm.TaskStateRunning)
	n.engine.KillSandbox(global.Task.ID)
	n.awaitWaiting("global: it starts again after a delay: sandbox died: exit code 137")
}
