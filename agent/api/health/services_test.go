package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

func TestPresentReason(t *testing.T) {
	const running = swarm.TaskStateRunning
	// ended ran until a minute ago.
	ended := func(to swarm.TaskState, minutes time.Duration, err string, c swarm.RestartPolicyCondition) swarm.Task {
		t := task(1, to, minutes, err)
		t.DesiredState, t.Status.Timestamp = swarm.TaskStateShutdown, now.Add(-time.Minute)
		t.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: c}
		return t
	}
	typo := task(1, swarm.TaskStateRejected, 6, "No such image")
	typo.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "typo"}
	early, late := task(1, swarm.TaskStateFailed, 20, "exit 1"), task(1, running, 30, "")
	early.Version.Index, late.Version.Index = 1, 2
	again := ended("complete", 2, "", "")
	again.Spec.RestartPolicy = nil
	held := task(1, "ready", 0, "")
	held.DesiredState = swarm.TaskStateReady
	finishing, patient := task(1, running, 90, ""), task(1, "ready", 20, "")
	finishing.DesiredState, patient.DesiredState = swarm.TaskStateShutdown, swarm.TaskStateReady
	stuck := finishing
	finishing.Spec.ContainerSpec = &swarm.ContainerSpec{StopGracePeriod: new(time.Hour)}
	once := again
	ranOnce := reason.Public("finished").As(reason.RanOnce)
	once.Status.Message, once.Labels = ranOnce.String(), reason.Labeled(once.Labels, ranOnce)
	backsOff := held
	crashes := reason.Public("crashed 5 times in a row").As(reason.KeepsCrashing)
	backsOff.Status.Err, backsOff.Labels = crashes.String(), reason.Labeled(backsOff.Labels, crashes)
	hourly := backsOff
	hourly.Spec.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Hour)}
	slow := task(1, "starting", 0, "")
	slow.Status.Message = state.NotHealthyYet + ": no curl"
	silent, warming := task(1, "starting", 2, ""), task(1, "starting", 0, "")
	noAnswer := reason.Public("does not answer GET shop.test/ on port 80: status 500").As(reason.NotServing)
	silent.Status.Message, silent.Labels = noAnswer.String(), reason.Labeled(silent.Labels, noAnswer)
	warming.Status.Message, warming.Labels = noAnswer.String(), reason.Labeled(warming.Labels, noAnswer)
	const stays = ", and the restart policy does not replace it | meshswarm service update --force web"
	for name, tc := range map[string]struct {
		running, desired uint64
		tasks            []swarm.Task
		want             string
	}{
		"a command has done its work": {0, 1, []swarm.Task{ended("complete", 2, "", "on-failure")}, ""},
		"it has got a restart policy": {0, 1, []swarm.Task{again, again, ended("complete", 0, "", "on-failure")}, ""},
		"a command runs again and again": {0, 1, []swarm.Task{again, again, task(1, "ready", 0, "")},
			"warning service web keeps exiting with code 0 and being restarted; to run it only once"},
		"a worker is between two rounds": {0, 1, []swarm.Task{ended("complete", 2, "", "any"), held},
			"info service web runs 0 of 1 tasks: one has exited with code 0, and is restarted"},
		"an old worker finishes its job": {0, 1, []swarm.Task{finishing, patient},
			"info service web runs 0 of 1 tasks: a new one waits for the old one to finish its work"},
		"an old task does not stop": {0, 1, []swarm.Task{stuck, patient},
			"warning service web runs 0 of 1 tasks: one has been ready for more than"},
		"a command without a policy": {0, 1, []swarm.Task{once}, ""},
		"a server keeps exiting": {0, 1, []swarm.Task{ended("complete", 2, "", "any"), backsOff},
			"warning service web runs 0 of 1 tasks: one exits with code 0 soon after each start, and has crashed 5"},
		"a command runs every hour": {0, 1, []swarm.Task{ended("complete", 2, "", "any"), hourly}, "info "},
		"a check that does not pass": {0, 1, []swarm.Task{slow},
			"warning service web runs 0 of 1 tasks: one is not healthy yet: no curl"},
		"a new version does not answer": {1, 1, []swarm.Task{task(1, running, 30, ""), silent},
			"warning service web runs 1 of 1 tasks, and a new one does not answer GET shop.test/ on port 80"},
		"a new version is warming up": {1, 1, []swarm.Task{task(1, running, 30, ""), warming}, ""},
		"a server has ended": {0, 1, []swarm.Task{ended("complete", 600, "", "on-failure")},
			"error service web runs 0 of 1 tasks: a task exited with code 0" + stays},
		"no attempt is left": {0, 1, []swarm.Task{ended("complete", 2, "", "any")},
			"error service web runs 0 of 1 tasks: a task exited with code 0" + stays},
		"reboot without restarts": {0, 1, []swarm.Task{ended("shutdown", 2, state.WhyRebooted, "none")},
			"error service web runs 0 of 1 tasks: its machine restarted" + stays},
		"reboot": {1, 1, []swarm.Task{ended("shutdown", 2, state.WhyRebooted, "any"), task(1, running, 1, "")},
			"info service web runs 1 of 1 tasks, and one was replaced: its machine restarted | "},
		"a corrected image": {1, 2, []swarm.Task{typo, task(1, running, 5, ""), task(2, "starting", 0, "")},
			"info service web runs 1 of 2 tasks: the others are starting | "},
		"the clock went back": {1, 2, []swarm.Task{early, late, task(2, "starting", 0, "")},
			"info service web runs 1 of 2 tasks: the others are starting | "},
		"a port is not served": {1, 1, []swarm.Task{task(1, running, 5, "port 80/tcp is not served on n")},
			"warning service web runs, but has problems: port 80/tcp is not served on n | "},
	} {
		s := swarm.Service{ID: "s", ServiceStatus: &swarm.ServiceStatus{
			RunningTasks: tc.running, DesiredTasks: tc.desired, CompletedTasks: 1 - tc.running,
		}}
		s.Spec.Name = "web"
		got := strings.Join(lines(problemsOf(nil, []swarm.Service{s}, tc.tasks, api.Stats{}, now)), "\n")
		if !strings.HasPrefix(got, tc.want) || (tc.want == "" && got != "") {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, tc.want)
		}
	}
}

func TestFinishedReplicas(t *testing.T) {
	completed := func(slot int, minutes time.Duration, condition swarm.RestartPolicyCondition) swarm.Task {
		done := task(slot, swarm.TaskStateComplete, minutes, "")
		done.DesiredState, done.Status.Timestamp = swarm.TaskStateShutdown, now
		done.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: condition}
		return done
	}
	done := completed(1, 2, "on-failure")
	ofOther := done
	ofOther.ServiceID = "other"

	for name, c := range map[string]struct {
		running, desired uint64
		tasks            []swarm.Task
		want             uint64
	}{
		"a migration":             {0, 1, []swarm.Task{done}, 1},
		"one of two":              {1, 2, []swarm.Task{done, task(2, swarm.TaskStateRunning, 2, "")}, 1},
		"it runs again":           {0, 1, []swarm.Task{done, task(1, swarm.TaskStateStarting, 0, "")}, 0},
		"it is restarted":         {0, 1, []swarm.Task{completed(1, 2, "any")}, 0},
		"a server has ended":      {0, 1, []swarm.Task{completed(1, 600, "on-failure")}, 0},
		"it has failed":           {0, 1, []swarm.Task{task(1, swarm.TaskStateFailed, 2, "exit 1")}, 0},
		"its stack is stopped":    {0, 0, []swarm.Task{done}, 0},
		"another service is done": {0, 1, []swarm.Task{ofOther}, 0},
	} {
		status := swarm.ServiceStatus{RunningTasks: c.running, DesiredTasks: c.desired}
		s := swarm.Service{ID: "s", ServiceStatus: &status}
		s.Spec.Mode.Global = &swarm.GlobalService{}
		if got := FinishedReplicas(&s, c.tasks); got != 0 {
			t.Errorf("%s: %d replicas of a global service have finished, want 0", name, got)
		}

		s.Spec.Mode = swarm.ServiceMode{Replicated: &swarm.ReplicatedService{}}
		if got := FinishedReplicas(&s, c.tasks); got != c.want {
			t.Errorf("%s: %d replicas have finished, want %d", name, got, c.want)
		}
	}
}
