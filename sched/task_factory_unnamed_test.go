package sched

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const keepingWeb = "service web image=web:1 label=meshswarm-stack.keep-unnamed=true " +
	"label=com.docker.stack.namespace=shop"

// playScenario runs commands in a new scenario.
func playScenario(t *testing.T, commands ...string) *scenario {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	t.Cleanup(s.close)
	s.playAll("network ingress ingress")
	s.playAll(commands...)
	return s
}

func (s *scenario) playAll(commands ...string) {
	s.t.Helper()
	for _, command := range commands {
		s.command(strings.Fields(command))
	}
	s.settle()
}

// newestTask returns the task that was created last.
func (s *scenario) newestTask() *state.Task {
	all := s.store.View().Tasks()
	return all[len(all)-1]
}

func TestOnlyUpdatesNameTheFormerImage(t *testing.T) {
	update := []string{"service web image=web:2"}
	undone := &state.DeployRun{Phase: state.PhaseUndoing}

	for name, c := range map[string]struct {
		commands []string
		// newest is the stack's newest deploy, and number is Service.Deploy.
		newest *state.Deploy
		number int
		want   string
	}{
		"a new image":    {commands: update, want: "web:1"},
		"the same image": {commands: []string{"service web force=1"}},
		"a rollback":     {commands: []string{update[0], "work", "prepare", "work", "work", "rollback web"}},

		"a deploy":                    {commands: update, newest: &state.Deploy{Number: 3}, number: 3, want: "web:1"},
		"a rollback of the stack":     {commands: update, newest: &state.Deploy{Number: 3, Restores: 1}, number: 3},
		"an undo":                     {commands: update, newest: &state.Deploy{Number: 3}, number: 2},
		"an undo to a change by hand": {commands: update, newest: &state.Deploy{Number: 3, Run: undone}},
	} {
		t.Run(name, func(t *testing.T) {
			s := playScenario(t, "node a", keepingWeb, "work")
			first := s.newestTask()
			if c.newest != nil {
				c.newest.Stack = "shop"
				web := s.store.View().ServiceByName("web").Clone()
				web.Deploy = c.number
				s.apply(
					state.Op{Action: state.Create, Object: c.newest},
					state.Op{Action: state.Update, Object: web, Expected: web.Modified},
				)
			}

			s.playAll(c.commands...)

			if next := s.newestTask(); next.ID == first.ID || next.FormerImage != c.want {
				t.Errorf("task %s has the former image %q, want a new task with %q", next.ID, next.FormerImage, c.want)
			}
		})
	}
}

func TestHookSharesKeptVolumes(t *testing.T) {
	const (
		migrate = ` label=meshswarm.pre_start=[{"command":["migrate"]}]`
		tool    = ` label=meshswarm.pre_start=[{"command":["migrate"],"image":"tool"}]`
	)

	type use struct {
		slot                   int
		sharesKept, otherImage bool
		formerImage            string
	}
	for name, c := range map[string]struct {
		service, hook string
		want          use
	}{
		"the service's image": {keepingWeb, migrate, use{slot: 1, sharesKept: true, formerImage: "web:1"}},
		"another image":       {keepingWeb, tool, use{slot: 1, sharesKept: true, otherImage: true}},
		"a global service":    {keepingWeb + " mode=global", migrate, use{sharesKept: true}},
		"nothing is kept":     {"service web image=web:1", migrate, use{slot: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			s := playScenario(t, "node a", c.service, "work")

			s.playAll(strings.Replace(c.service, "web:1", "web:2", 1)+c.hook, "work")

			hook := s.newestTask()
			if !hook.Hook || hook.Status.State != swarm.TaskStateRunning {
				t.Fatalf("the newest task is no running hook: %+v", hook)
			}
			if got := (use{hook.Slot, hook.SharesKept, hook.OtherImage, hook.FormerImage}); got != c.want {
				t.Errorf("the hook has %+v, want %+v", got, c.want)
			}
		})
	}
}
