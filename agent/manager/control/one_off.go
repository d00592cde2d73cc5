package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxOneOffs limits the one-off commands of a service that have not ended.
const maxOneOffs = 16

// createOneOff makes the task of a one-off command. It is held at READY, so that its client can attach first.
func (r request) createOneOff() (any, error) {
	var spec api.OneOffSpec
	if err := httputils.ReadJSON(r.Request, &spec); err != nil {
		return nil, err
	}
	if spec.Timeout < 0 || spec.Timeout > 1000*time.Hour {
		return nil, apierr.Invalid("a one-off command needs a time limit of at most 1000h")
	}
	id := state.NewID()
	err := change(r.Backend, FindService, r.object, func(v state.View, s *state.Service) ([]state.Op, error) {
		// Otherwise it would be a second server beside the service's tasks.
		needsCommand := s.Spec.Labels[state.LabelTemporary] == "" && spec.Beside == ""
		if needsCommand && len(spec.Command)+len(spec.Entrypoint) == 0 {
			return nil, apierr.Invalid("a one-off command needs a command line")
		}
		if err := checkOneOffLimit(v, s); err != nil {
			return nil, err
		}
		rev, beside, err := r.oneOffRevision(v, s, spec)
		if err != nil {
			return nil, err
		}
		rev.Spec.ContainerSpec.TTY, rev.Spec.ContainerSpec.OpenStdin = spec.TTY, true
		rev.Spec.LogDriver = oneOffLogDriver(v, rev.Spec.LogDriver)
		whole := swarm.ServiceSpec{Name: s.Spec.Name, TaskTemplate: rev.Spec}
		if _, err := validate.Service(whole); err != nil {
			return nil, err
		}
		t := r.newOneOff(id, s, rev)
		t.Slot = firstSlot(v, s)
		t.Timeout = cmp.Or(spec.Timeout, t.Timeout)
		if beside != nil {
			t.Beside, t.Slot, t.NodeID = beside.ID, beside.Slot, beside.NodeID
		}
		return []state.Op{{Action: state.Create, Object: rev}, {Action: state.Create, Object: t}}, nil
	})
	return api.OneOff{TaskID: id}, err
}

// newOneOff returns the task of a one-off command, without a slot.
func (r request) newOneOff(id string, s *state.Service, rev *state.Revision) *state.Task {
	return &state.Task{
		ID: id, ServiceID: s.ID, ServiceName: s.Spec.Name, SpecVersion: rev.SpecVersion,
		Hook: true, OneOff: true, Timeout: state.DefaultOneOffTimeout,
		DesiredState: swarm.TaskStateReady,
		Status:       swarm.TaskStatus{Timestamp: r.Now(), State: swarm.TaskStateNew, Message: "created"},
	}
}

func checkOneOffLimit(v state.View, s *state.Service) error {
	open := 0
	for _, t := range v.TasksByService(s.ID) {
		if t.OneOff && !state.Terminal(t.Status.State) {
			open++
		}
	}
	if open >= maxOneOffs {
		return apierr.Conflict("service %s has %d one-off commands in progress, which is the limit: see "+
			"`meshswarm service ps %[1]s`", s.Spec.Name, open)
	}
	return nil
}

// firstSlot returns the lowest slot of a service's replicas, or 1 if it has none.
func firstSlot(v state.View, s *state.Service) int {
	slot := 0
	for _, t := range v.TasksByService(s.ID) {
		isReplica := !t.Hook && t.Slot > 0 && hasSlot(t)
		if isReplica && (slot == 0 || t.Slot < slot) {
			slot = t.Slot
		}
	}
	return cmp.Or(slot, 1)
}

// hasSlot reports whether a task should run, or keeps its slot while its stack is stopped.
func hasSlot(t *state.Task) bool {
	return t.ShouldRun() || (t.Stopped && t.DesiredState == swarm.TaskStateShutdown)
}

func (r request) startOneOff() (any, error) {
	return nil, r.changeOneOff(func(t *state.Task) {
		t.Attached = true
		if t.Files {
			t.Renewed = r.Now()
		}
	})
}

func (r request) stopOneOff() (any, error) {
	return nil, r.changeOneOff(endOneOff)
}

func endOneOff(t *state.Task) {
	t.DesiredState = swarm.TaskStateShutdown
	if state.Rank(t.Status.State) < state.Rank(swarm.TaskStateAssigned) {
		t.Status.State, t.Status.Message = swarm.TaskStateShutdown, "shutdown before it was assigned"
	}
}

// removeOneOff has the scheduler delete the task of a command that has ended. Its node then removes the container,
// which has the log.
func (r request) removeOneOff() (any, error) {
	return nil, change(r.Backend, findOneOff, r.object, func(_ state.View, old *state.Task) ([]state.Op, error) {
		if !state.Terminal(old.Status.State) {
			return nil, apierr.Conflict("the command of task %s has not ended: stop it first", old.ID)
		}
		t := old.Clone()
		t.DesiredState = swarm.TaskStateRemove
		return []state.Op{updateOp(t)}, nil
	})
}

// changeOneOff changes the task of a one-off command, unless the task has been told to stop.
func (r request) changeOneOff(edit func(*state.Task)) error {
	return change(r.Backend, findOneOff, r.object, func(_ state.View, old *state.Task) ([]state.Op, error) {
		if !old.ShouldRun() {
			return nil, nil
		}
		t := old.Clone()
		edit(t)
		return []state.Op{updateOp(t)}, nil
	})
}

func findOneOff(v state.View, term string) (*state.Task, error) {
	t, err := FindTask(v, term)
	if err == nil && !t.OneOff {
		return nil, apierr.Invalid("task %s is not a one-off command", t.ID)
	}
	return t, err
}

// CheckViewer denies viewers the log and the processes of a one-off command's task. As with exec, an admin's command
// may print anything, including secrets.
func CheckViewer(t *state.Task) error {
	if t.OneOff {
		return apierr.Forbidden("%w", reason.Errorf("the output of a one-off command is for admins"))
	}
	return nil
}

// localLogDrivers keep a log with its container, or keep none.
var localLogDrivers = []string{"", "json-file", "local", "k8s-file", "none"}

// oneOffLogDriver returns the log driver for a one-off command. It is the service's driver, unless that would send the
// output to a log collector: then the node chooses a local one.
func oneOffLogDriver(v state.View, ofService *swarm.Driver) *swarm.Driver {
	if d := cmp.Or(ofService, v.Cluster().Spec.TaskDefaults.LogDriver); d != nil &&
		!slices.Contains(localLogDrivers, d.Name) {
		return &swarm.Driver{}
	}
	return ofService
}
