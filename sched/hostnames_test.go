package sched

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/state"
)

const inStack = " label=" + state.LabelStack + "=shop"

// hostnameScenario has two nodes, and a swarm at a level.
func hostnameScenario(t *testing.T) *scenario {
	s := &scenario{world: newWorld(t), specs: map[string]map[string][]string{}}
	t.Cleanup(func() { s.close() })
	s.play("network ingress ingress; node a; node b")
	return s
}

// forgetHostnames leaves all tasks without their host names, as they were stored before level 7.
func (s *scenario) forgetHostnames() {
	for _, old := range s.store.View().Tasks() {
		task := old.Clone()
		task.Hostname = ""
		s.apply(state.Op{Action: state.Update, Object: task, Expected: old.Modified})
	}
}

// play runs commands that are separated by semicolons.
func (s *scenario) play(commands string) {
	for command := range strings.SplitSeq(commands, ";") {
		s.command(strings.Fields(command))
	}
}

func TestHostnameIsInherited(t *testing.T) {
	const settle = "; work; advance 2m; work"
	events := []string{
		"report mq.1 failed crashed",
		"reboot a; reboot b",
		"service mq force=1",
		"service mq image=app:2 order=start-first",
		"history 0; report mq.1 failed crashed; leader",
		"service mq replicas=0; work; service mq replicas=1",
		"stop shop; work; start shop",
		"rm mq; work; service mq",
	}

	for origin, isOld := range map[string]bool{"new": false, "stored without a name": true} {
		for _, event := range events {
			t.Run(origin+"/"+event, func(t *testing.T) {
				s := hostnameScenario(t)
				s.play("service mq volume=data" + inStack + settle)
				if isOld {
					s.forgetHostnames()
				}
				first := s.task("mq", 1)

				s.play("think" + settle)
				if got := s.task("mq", 1); got.ID != first.ID || got.Hostname != first.Hostname {
					t.Fatalf("the upgrade has changed the task %+v to %+v", first, got)
				}

				s.play(event + settle)
				next, want := s.task("mq", 1), first.DefaultHostname()
				if next.ID == first.ID || next.DefaultHostname() != want {
					t.Errorf("task %s is called %q, want a new one called %q", next.ID, next.DefaultHostname(), want)
				}
				if v := s.store.View(); v.SlotHostname(v.ServiceByName("mq"), 1) != want {
					t.Errorf("the slot is called %q, want %q", v.SlotHostname(v.ServiceByName("mq"), 1), want)
				}
			})
		}
	}
}

func TestStoredReplacementInheritsHostname(t *testing.T) {
	s := hostnameScenario(t)
	s.play("service mq volume=data" + inStack + "; work")
	s.forgetHostnames()
	first := s.task("mq", 1)

	s.play("node " + first.NodeID + " state=down; think; advance 10m")
	s.forgetHostnames()
	waiting := s.task("mq", 1)
	if waiting.ID == first.ID || waiting.Hostname != "" {
		t.Fatalf("the replacement is %+v, want one without a host name", waiting)
	}

	s.report(first.ID, "shutdown", "rebooted")
	s.play("node " + first.NodeID + " state=ready; work; advance 2m; work")
	if got := s.task("mq", 1); got.ID != waiting.ID || got.Hostname != first.DefaultHostname() {
		t.Errorf("task %s is called %q, want %s called %q", got.ID, got.Hostname, waiting.ID, first.DefaultHostname())
	}
}

func TestPlacesHaveTheirOwnHostnames(t *testing.T) {
	s := hostnameScenario(t)
	s.play("service mq replicas=2 volume=data" + inStack + "; service each mode=global volume=own" + inStack + "; work")

	seen := map[string]bool{"": true}
	for _, task := range s.store.View().Tasks() {
		if seen[task.Hostname] {
			t.Errorf("%s is called %q, want a name of its own", task.Name(), task.Hostname)
		}
		seen[task.Hostname] = true
	}

	first := s.taskAt("each", "a")
	s.play("report each.a failed crashed; advance 1m; work")
	if next := s.taskAt("each", "a"); next.ID == first.ID || next.Hostname != first.Hostname {
		t.Errorf("task %s is called %q, want a new one called %q", next.ID, next.Hostname, first.Hostname)
	}
}

func TestHookTakesNoHostname(t *testing.T) {
	s := hostnameScenario(t)
	s.play(`service mq volume=data label=meshswarm.pre_start=[{"command":["a"]}]` + inStack + "; work")

	tasks := s.store.View().Tasks()
	if len(tasks) != 1 || !tasks[0].Hook || tasks[0].Hostname != "" {
		t.Errorf("the tasks are %+v, want a hook that is named after its ID", tasks)
	}
}

func TestOnlyDataKeepsAHostname(t *testing.T) {
	unnamed := func(at string, change func(*state.DataPath)) []state.DataPath {
		p := state.DataPath{Kind: state.PathKept, Path: at, Volume: "mq.1.unnamed-00000000", Service: "mq", Slot: 1}
		if change != nil {
			change(&p)
		}
		return []state.DataPath{p}
	}
	unchanged := func(p *state.DataPath) { p.Unused = true }
	unexamined := func(p *state.DataPath) {
		p.Unused = true
		p.Provisional = true
	}
	bind := mount.Mount{Type: mount.TypeBind, Source: "/srv/mq", Target: "/data"}
	readOnly := mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data", ReadOnly: true}

	for name, c := range map[string]struct {
		mounts         []mount.Mount
		paths          []state.DataPath
		noStack, keeps bool
	}{
		"no mounts":                 {},
		"bind mount":                {mounts: []mount.Mount{bind}, keeps: true},
		"no stack":                  {mounts: []mount.Mount{bind}, noStack: true},
		"read-only volume":          {mounts: []mount.Mount{readOnly}},
		"unnamed volume":            {paths: unnamed("/data", nil), keeps: true},
		"unexamined unnamed volume": {paths: unnamed("/data", unexamined), keeps: true},
		"unchanged unnamed volume":  {paths: unnamed("/data", unchanged)},
		"cache":                     {paths: unnamed("/tmp", nil)},
	} {
		t.Run(name, func(t *testing.T) {
			s := hostnameScenario(t)
			spec := serviceSpec("mq", nil)
			spec.TaskTemplate.ContainerSpec.Mounts = c.mounts
			if !c.noStack {
				spec.Labels = map[string]string{state.LabelStack: "shop", state.LabelKeepUnnamed: "true"}
			}
			s.create("svc-mq", spec)
			s.work()

			first := s.task("mq", 1)
			n := s.store.View().Node(first.NodeID).Clone()
			n.Paths = c.paths
			s.apply(state.Op{Action: state.Update, Object: n, Expected: n.Modified})

			s.play("report mq.1 failed crashed; advance 1m; work")
			if keeps := s.task("mq", 1).DefaultHostname() == first.DefaultHostname(); keeps != c.keeps {
				t.Errorf("the next task keeps the name: %t, want %t", keeps, c.keeps)
			}
		})
	}
}
