package deploy

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
	"github.com/meshswarm/meshswarm/state/siteguard"
)

// Swarm is what a deploy sees of the swarm at one moment.
type Swarm struct {
	Now time.Time
	// Services are those of the stack, by name.
	Services map[string]*Service
	// Stopping has the names of removed services with tasks that still run.
	Stopping map[string]bool
	// Sites returns the sites of all stacks. Only Step needs it.
	Sites func() siteguard.Swarm
	// Nodes is asked during an undo, and Admit when a deploy leaves its queue. Only Step needs them.
	Nodes Inspector
	Admit func(*state.Deploy) error
	// CheckCopies refuses a spec whose settings for replication are invalid. Undos and rollbacks need it.
	CheckCopies func(*swarm.ServiceSpec) error
}

// Service is a service as the API shows it, except that its specs name their networks.
type Service struct {
	swarm.Service
	Tasks []Task
	// Deploy, RollbackCause, Reasons and the logins are copied from state.Service.
	Deploy               int
	RollbackCause        string
	Reasons              reason.Table
	Login, PreviousLogin string
	// Stopped is set if its stack was stopped, until its turn to start has come.
	Stopped bool
	// Kept are the unnamed volumes that nodes keep for it.
	Kept []state.DataPath
	// MergesFiles is set if the service's project files are in a volume that tasks have changed. LacksFiles is set if
	// that volume holds another version of those files than the service's spec.
	MergesFiles, LacksFiles bool
	// NoCertificate says why its tasks get no valid certificate that they need, if that is so.
	NoCertificate reason.Message
}

// Task is a task as the API shows it.
type Task struct {
	swarm.Task
	// UpToDate is set if it follows its service's spec.
	UpToDate bool
	// NodeDown is set if it has a node that is down or gone. Node is the name of its node.
	NodeDown bool
	Node     string
	// Since is when it reached its state, by the clock of Swarm.Now.
	Since time.Time
	// Lasted is for how long a task that has ended was running.
	Lasted time.Duration
	// Crashes and Served are copied from state.Task.
	Crashes int
	Served  bool
	// Ran is set if it is known to have reached the state running.
	Ran bool
}

// sorted returns the services by name.
func (sw *Swarm) sorted() []*Service {
	return slices.SortedFunc(maps.Values(sw.Services), func(a, b *Service) int {
		return strings.Compare(a.Spec.Name, b.Spec.Name)
	})
}

// hookRuns reports whether a pre_start hook of the stack is running, or is about to.
func (sw *Swarm) hookRuns() bool {
	due, stuck := false, false
	for _, s := range sw.Services {
		if slices.ContainsFunc(s.Tasks, Task.runsHook) {
			return true
		}
		if s.awaitsHook() && !s.Stopped {
			due = true
			stuck = stuck || s.hookIsStuck()
		}
	}
	return due && !stuck
}

// HookRuns reports whether an update of the service could interrupt a pre_start hook.
func (s *Service) HookRuns() bool { return slices.ContainsFunc(s.Tasks, Task.runsHook) }

// updateMessage returns the message of the service's update, if it has one.
func (s *Service) updateMessage() reason.Message {
	return s.Reasons.Of(pointer.Value(s.UpdateStatus).Message)
}

func (s *Service) awaitsHook() bool { return s.updateMessage().Code == reason.HookRuns }

// hookIsStuck reports whether the hook that the service waits for finds no node, or waits for another try.
func (s *Service) hookIsStuck() bool {
	last := s.lastHook()
	return last != nil && (last.unplaceable() || last.failed())
}

// lastHook returns the newest task of a hook of the service's present update, or nil.
func (s *Service) lastHook() (last *Task) {
	for i := range s.Tasks {
		t := &s.Tasks[i]
		ofUpdate := !t.CreatedAt.Before(s.updateBegan())
		if t.isHook() && ofUpdate && t.isNewerThan(last) {
			last = t
		}
	}
	return last
}

func (s *Service) updateBegan() time.Time {
	return pointer.Value(pointer.Value(s.UpdateStatus).StartedAt)
}

func (s *Service) updateIs(states ...swarm.UpdateState) bool {
	return s.UpdateStatus != nil && slices.Contains(states, s.UpdateStatus.State)
}

// neverRan reports whether a service, which may be nil, is new or has been held back by its hooks since its creation.
func (s *Service) neverRan() bool {
	if s == nil {
		return true
	}
	return s.PreviousSpec == nil && s.hookPending()
}

// Running returns the spec that the service's tasks are meant to run with, and its login. That is the previous spec
// while an update waits for a hook, or is paused.
func (s *Service) Running() (spec swarm.ServiceSpec, login string) {
	if s.runsPreviousSpec() {
		return *s.PreviousSpec, s.PreviousLogin
	}
	return s.Spec, s.Login
}

func (s *Service) runsPreviousSpec() bool {
	return s.PreviousSpec != nil && (s.hookPending() || s.updateIs(swarm.UpdateStatePaused))
}

// pausedByHook reports whether a pre_start hook has ended the update, which is not rolled back.
func (s *Service) pausedByHook() bool {
	return s.updateIs(swarm.UpdateStatePaused) && s.updateMessage().Code == reason.HookFailed
}

// hookPending reports whether the update waits for a hook, or was paused by one.
func (s *Service) hookPending() bool { return s.awaitsHook() || s.pausedByHook() }

// NameNetworks returns a spec that refers to its networks by the names that name returns for their IDs.
func NameNetworks(spec swarm.ServiceSpec, name func(id string) string) swarm.ServiceSpec {
	spec.TaskTemplate.Networks = slices.Clone(spec.TaskTemplate.Networks)
	for i, n := range spec.TaskTemplate.Networks {
		if known := name(n.Target); known != "" {
			spec.TaskTemplate.Networks[i].Target = known
		}
	}
	return spec
}
