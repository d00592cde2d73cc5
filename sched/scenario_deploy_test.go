package sched

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// deployCommand has the commands of scenarios for readiness, hooks and one-off commands.
func (s *scenario) deployCommand(f []string) (printed string) {
	v := s.store.View()
	service := v.ServiceByName(f[1])
	change := func(t *state.Task, edit func(*state.Task)) {
		c := t.Clone()
		edit(c)
		s.apply(state.Op{Action: state.Update, Object: c, Expected: t.Modified})
	}
	switch f[0] {
	case "observe": // observe SERVICE|TASK stateless PORT…: what nodes report of tasks that have said nothing yet
		o := state.Observed{NoVolumes: true}
		for _, text := range f[3:] {
			port, _ := strconv.Atoi(text)
			o.Listens = append(o.Listens, uint16(port))
		}
		for _, t := range v.Tasks() {
			if (t.ServiceName == f[1] || t.ID == f[1]) && live(t) && len(t.Status.PortStatus.Ports) == 0 {
				change(t, func(t *state.Task) { t.Status.PortStatus = o.PortStatus() })
			}
		}
	case "awaits": // awaits SERVICE: its node cannot start the new tasks beside the old ones
		waiting := state.Observed{AwaitsOldTasks: true}.PortStatus()
		for _, t := range v.TasksByService(service.ID) {
			if t.DesiredState == swarm.TaskStateRunning && t.RunningAt.IsZero() {
				change(t, func(t *state.Task) {
					t.Status.State, t.Status.PortStatus = swarm.TaskStateStarting, waiting
				})
			}
		}
	case "changed", "unchanged": // changed NODE VOLUME: whether tasks have written to a seeded volume
		n := v.Node(f[1]).Clone()
		n.Volume(f[2]).Unchanged = f[0] == "unchanged"
		s.apply(state.Op{Action: state.Update, Object: n, Expected: n.Modified})
	case "answers": // answers SERVICE|TASK ROUTE:PORT[=FAILURE]…: where running tasks listen, and how they answer
		var o state.Observed
		for _, text := range f[2:] {
			at, failure, _ := strings.Cut(text, "=")
			site, _ := sitespec.ParseSite(at)
			o.Listens = append(o.Listens, site.Port)
			o.Probes = append(o.Probes, state.ProbeResult{Route: site.Route(), Port: site.Port, Failure: failure})
		}
		for _, t := range v.Tasks() {
			if (t.ServiceName == f[1] || t.ID == f[1]) && serves(t) {
				change(t, func(t *state.Task) { t.Status.PortStatus = o.PortStatus() })
			}
		}
	case "former": // former SERVICE: its FormerPorts
		printed = fmt.Sprintln("former ports:", service.FormerPorts)
	case "readiness": // readiness SERVICE: that of each task which is about to start
		for _, t := range slices.SortedFunc(slices.Values(v.TasksByService(service.ID)), byAge) {
			if live(t) && t.RunningAt.IsZero() {
				printed += fmt.Sprintf("%s %+v\n", t.Name(), t.Readiness)
			}
		}
	case "hook": // hook SERVICE STATE MESSAGE: its node reports of the present hook
		s.report(service.PreStart.Task, swarm.TaskState(f[2]), strings.Join(f[3:], " "))
	case "oneoff", "files": // oneoff SERVICE ID, as the API creates it; files is for `meshswarm cp`
		r := service.OneOffRevision(v, state.Hook{Command: []string{"sh"}})
		t := &state.Task{
			ID: f[2], ServiceID: service.ID, ServiceName: f[1], SpecVersion: r.SpecVersion, Slot: 1, Hook: true,
			OneOff: true, Timeout: time.Hour, DesiredState: swarm.TaskStateReady,
			Status: swarm.TaskStatus{State: swarm.TaskStateNew},
		}
		if f[0] == "files" {
			t.Files, t.Attached, t.Renewed = true, true, s.clock.Now()
		}
		s.apply(state.Op{Action: state.Create, Object: r}, state.Op{Action: state.Create, Object: t})
	case "discard": // discard ID, as the client of a one-off command does at its end
		change(v.Task(f[1]), func(t *state.Task) { t.DesiredState = swarm.TaskStateRemove })
	case "attach": // attach ID
		change(v.Task(f[1]), func(t *state.Task) { t.Attached, t.Renewed = true, s.clock.Now() })
	}
	s.settle()
	return printed
}
