package control

import (
	"cmp"
	"maps"
	"slices"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A stop or a start is one change of all services of a stack, which leaves their specs and versions alone. The
// scheduler does the rest (sched/stopper.go).

func (r request) stopStack() (any, error) {
	return nil, r.stop(r.object, httputils.BoolValue(r.Request, "force"))
}

func (r request) startStack() (any, error) { return nil, r.start(r.object) }

func (b *Backend) stop(stack string, force bool) error {
	return b.transaction(func(_ Cluster, v state.View) (ops []state.Op, _ error) {
		services, err := findStack(v, stack)
		if err != nil {
			return nil, err
		}
		history, sw := v.Deploys(stack), b.stackView(v, stack)
		if what := deploy.Busy(history, sw); what != "" && !force {
			return nil, apierr.Conflict("%s of stack %s is in progress", what, stack)
		}
		for _, d := range deploy.Interrupt(history, sw) {
			ops = append(ops, updateOp(d))
		}
		for _, old := range services {
			if old.StackState() == state.StackStopped {
				continue
			}
			if err := b.checkFilesStay(v, old); err != nil && !force {
				return nil, err
			}
			s := old.Clone()
			s.Stop(b.Now())
			ops = append(ops, updateOp(s))
			for _, t := range v.TasksByService(s.ID) {
				if t.OneOff && t.ShouldRun() {
					t = t.Clone()
					endOneOff(t)
					ops = append(ops, updateOp(t))
				}
			}
		}
		return ops, nil
	})
}

// checkFilesStay refuses to stop a service whose tasks have files in unnamed volumes that end with them.
func (b *Backend) checkFilesStay(v state.View, s *state.Service) error {
	path := v.PathLostInStop(s)
	if path == "" {
		return nil
	}
	return apierr.Invalid("service %s would lose its files in %s, because its next task gets a new unnamed volume: "+
		"save them with `%s` and mount a named volume there, or stop the stack with --force", s.Spec.Name, path,
		api.SaveCommand(s.Spec.Name, path, b.scope != nil))
}

func (b *Backend) start(stack string) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		services, err := findStack(v, stack)
		return b.startOps(v, services, "a command"), err
	})
}

// startedBy returns the services that a deploy starts: all of its stack, unless it is a partial one.
func startedBy(v state.View, stack string, req api.DeployRequest) []*state.Service {
	return slices.DeleteFunc(servicesOf(v, stack), func(s *state.Service) bool {
		isListed := slices.ContainsFunc(req.Listed, func(l state.ListedService) bool { return l.Name == s.Spec.Name })
		return req.Partial && !isListed
	})
}

// startOps returns the changes that start those of the services that are stopped or asleep. cause is as in
// state.Sleep.
func (b *Backend) startOps(v state.View, services []*state.Service, cause string) (ops []state.Op) {
	for _, old := range services {
		if old.IsStopped() {
			s := old.Clone()
			s.Start(b.Now(), cause)
			ops = append(ops, updateOp(s))
		}
	}
	return ops
}

// findStack returns the services of a stack that is to be stopped or started.
func findStack(v state.View, stack string) ([]*state.Service, error) {
	services := servicesOf(v, stack)
	if len(services) == 0 {
		return nil, apierr.NotFound("nothing found in stack: %s", stack)
	}
	return services, nil
}

func servicesOf(v state.View, stack string) []*state.Service {
	return slices.DeleteFunc(v.Services(), func(s *state.Service) bool {
		return stack == "" || !visibleService(s) || s.Spec.Labels[state.LabelStack] != stack
	})
}

// followStack stops a service that joins a stopped stack, and starts a service that leaves one. It wakes a
// sleeping service, so that its change is judged; the leader then wakes the rest of the stack. old is nil for a new
// service. It returns a warning if the service stays stopped. It skips a deploy's changes, because submitting the
// deploy has already started those services.
func (b *Backend) followStack(v state.View, s, old *state.Service) []string {
	if b.action != nil || s.Spec.Labels[state.LabelTemporary] != "" {
		return nil
	}
	stack := s.Spec.Labels[state.LabelStack]
	if old == nil || old.Spec.Labels[state.LabelStack] != stack {
		s.Starting, s.Sleep = !s.Stopped.IsZero(), state.Sleep{}
		for _, o := range servicesOf(v, stack) {
			if o.StackState() == state.StackStopped {
				s.Stopped, s.Starting = o.Stopped, false
			}
		}
	}
	if s.StackState() == state.StackAsleep {
		s.Start(b.Now(), "an update of service "+s.Spec.Name)
	}
	if s.StackState() != state.StackStopped {
		return nil
	}
	return warnings("stack " + stack + " is stopped, so service " + s.Spec.Name + " gets no tasks until `meshswarm " +
		"stack start " + stack + "`")
}

// checkStarted refuses a request that needs the tasks of a service.
func checkStarted(s *state.Service) error {
	stack := s.Spec.Labels[state.LabelStack]
	switch s.StackState() {
	case state.StackStopped:
		return apierr.Conflict("stack %s is stopped: start it with `meshswarm stack start %[1]s`", stack)
	case state.StackAsleep:
		return apierr.Conflict("stack %s is asleep: wake it with `meshswarm stack start %[1]s`", stack)
	case state.StackStarting:
		return apierr.Conflict("stack %s is still starting: see `meshswarm service explain %s`", stack, s.Spec.Name)
	}
	return nil
}

// shownService is toService with the labels that are added for clients: state.LabelStackState and reason.Label.
func shownService(v state.View, s *state.Service) swarm.Service {
	out := toService(s)
	out.UpdateStatus = shownUpdate(v, s)
	var message reason.Message
	if u := s.UpdateStatus; u != nil && u.CompletedAt == nil { // the label ends with the update
		message = s.UpdateMessage()
	}
	out.Spec.Labels = reason.Labeled(shownLabels(s), cmp.Or(state.WhySetAside(v, s), message))
	return out
}

func shownLabels(s *state.Service) map[string]string {
	labels := validate.Labels(s.Spec.Labels)
	if value := s.StackState(); value != "" {
		labels = maps.Clone(labels)
		labels[state.LabelStackState] = value
	}
	return labels
}
