package state

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/shlex"

	"github.com/meshswarm/meshswarm/state/label"
)

// Labels with a service's hooks (ParseHooks). They are passed to its containers.
const (
	// LabelPreStart has the hooks that run once, each as a task of its own, before a new spec gets its first task.
	LabelPreStart = "meshswarm.pre_start"
	// LabelPostStart and LabelPreStop have commands that run in each task, after its start and before its stop signal.
	LabelPostStart = "meshswarm.post_start"
	LabelPreStop   = "meshswarm.pre_stop"
)

// LabelHook is on the tasks of hooks in the API's answers, and on their containers. Its value is Task.HookName.
const LabelHook = "meshswarm.hook"

// LabelLasting is on the container of a Task.Files. Its value is a JSON object whose keys are the targets of the
// writable mounts that outlive the task. A mount point cannot be replaced, so the value for a single file is another
// path of that file. The other values are empty.
const LabelLasting = "meshswarm.lasting"

// Words in the names and messages of hooks.
const (
	// PreStartName stands for the slot in the name of a hook's task.
	PreStartName = "pre_start"
	// OneOffName stands for the slot in the name of a one-off command's task.
	OneOffName = "run"
	// PreStartRuns is the message of an update that waits for a hook. If the hook fails, the message contains
	// PreStartFailed.
	PreStartRuns   = "waiting for pre_start"
	PreStartFailed = "failure of pre_start"
	// WhyHookWaits explains why a hook whose node is down does not run elsewhere.
	WhyHookWaits = "it may still be running there, so it runs again only after its timeout, or `meshswarm node rm`"
	// PreStopFailed begins the error of a task that was stopped although its pre_stop has failed.
	PreStopFailed = "pre_stop failed"
)

// maxHooks limits the hooks in one label.
const maxHooks = 16

// hookVersions is the lowest version of a hook's revision.
const hookVersions = 1 << 32

// Hook is one hook. What it leaves empty is as in the service. Only those of LabelPreStart have an image or an
// entrypoint.
type Hook struct {
	Command     []string `json:"command,omitempty"`
	Entrypoint  []string `json:"entrypoint,omitempty"`
	Image       string   `json:"image,omitempty"`
	User        string   `json:"user,omitempty"`
	WorkingDir  string   `json:"working_dir,omitempty"`
	Environment []string `json:"environment,omitempty"` // NAME=VALUE
}

// ParseHooks reads one of the labels with hooks: a command line, or a JSON list of Hook. Without the label there are
// none.
func ParseHooks(labels map[string]string, key string) (hooks []Hook, err error) {
	value, ok := labels[key]
	if !ok {
		return nil, nil
	}
	if strings.HasPrefix(strings.TrimSpace(value), "[") {
		d := json.NewDecoder(strings.NewReader(value))
		d.DisallowUnknownFields()
		if err = d.Decode(&hooks); err == nil && d.More() {
			err = errors.New("there is text after the list")
		}
	} else {
		hooks = make([]Hook, 1)
		hooks[0].Command, err = shlex.Split(value)
	}
	if err != nil {
		return nil, fmt.Errorf(`%s: must be a command line, or a list like [{"command":["migrate"]}]: %w`, key, err)
	}
	if len(hooks) == 0 || len(hooks) > maxHooks {
		return nil, fmt.Errorf("%s: must have 1 to %d hooks", key, maxHooks)
	}
	for _, h := range hooks {
		switch own := h.Image != "" || len(h.Entrypoint) > 0; {
		case own && key != LabelPreStart:
			return nil, fmt.Errorf("%s: runs in the task, so it cannot have an image or an entrypoint", key)
		case !own && len(h.Command) == 0:
			return nil, fmt.Errorf("%s: a hook has no command", key)
		}
	}
	return hooks, nil
}

// PreStart is the progress of the hooks that have to succeed before tasks get a service's spec.
type PreStart struct {
	// Before is the SpecVersion that new tasks get meanwhile. It is 0 for a new service, which gets none.
	Before uint64 `json:"Before,omitempty"`
	// Done counts the hooks that have succeeded. Task is the ID of the next hook's task, once that exists.
	Done int    `json:"Done,omitempty"`
	Task string `json:"Task,omitempty"`
	// Node is where tasks were stopped for a hook that must be alone with their files.
	Node   string `json:"Node,omitempty"`
	Failed bool   `json:"Failed,omitempty"`
	// Blocked names another service of the stack whose hooks have failed meanwhile.
	Blocked string `json:"Blocked,omitempty"`
}

// DefaultOneOffTimeout is how long a one-off command may run.
const DefaultOneOffTimeout = 6 * time.Hour

// HookName returns what stands for the slot in the name of a hook's task.
func (t *Task) HookName() string {
	if t.OneOff {
		return OneOffName
	}
	return PreStartName
}

// HookPlace is the place of the tasks of hooks. They are not replicas of the service.
var HookPlace = Place{Slot: -1}

// IsHook reports whether a task in an answer of the API is that of a hook.
func IsHook(t *swarm.Task) bool { return t.Labels[LabelHook] != "" }

// PreStartHooks returns the hooks of a service's spec, which has been validated.
func PreStartHooks(s *swarm.ServiceSpec) []Hook {
	c := TaskSpecOf(s).ContainerSpec
	if c == nil {
		return nil
	}
	hooks, _ := ParseHooks(c.Labels, LabelPreStart)
	return hooks
}

// HookRevision returns the revision for the task of one of PreStartHooks. The upper half of its version counts the
// hooks from 1. It has no ports, no health check and no reservations, so that it fits beside the service's tasks.
func (s *Service) HookRevision(i int) *Revision {
	return s.hookRevision(PreStartHooks(&s.Spec)[i], i)
}

// OneOffRevision is HookRevision for a one-off command, with a version that no revision in v has.
func (s *Service) OneOffRevision(v View, h Hook) *Revision {
	i := maxHooks
	for v.Revision(s.ID, s.SpecVersion+uint64(i+1)*hookVersions) != nil {
		i++
	}
	h.Image = "" // another image must not get the service's secrets and registry login by this route
	return s.hookRevision(h, i)
}

// ToolRevision is OneOffRevision for a tool that runs beside a task, from the image of h. Of the service, it has only
// the runtime and the limits that an admin has set: no secrets, variables or mounts.
func (s *Service) ToolRevision(v View, h Hook) *Revision {
	r := s.OneOffRevision(v, h)
	c := &swarm.ContainerSpec{
		Image: h.Image, Command: h.Entrypoint, Args: h.Command, Env: h.Environment, User: h.User, Dir: h.WorkingDir,
		Healthcheck: r.Spec.ContainerSpec.Healthcheck,
	}
	if runtime := r.Spec.ContainerSpec.Labels[LabelRuntime]; runtime != "" {
		c.Labels = map[string]string{LabelRuntime: runtime}
	}

	// In a network of the swarm, it gets no address of its own.
	own := swarm.NetworkAttachmentConfig{Target: cmp.Or(OwnNetworkOf(&r.Spec), "none")}
	r.Spec = s.Confinement.confine(swarm.TaskSpec{
		ContainerSpec: c, Networks: []swarm.NetworkAttachmentConfig{own}, RestartPolicy: r.Spec.RestartPolicy,
		Runtime: r.Spec.Runtime,
	})
	return r
}

// RegistryAuthFor returns the service's registry login for one of its tasks. A tool's registry must not get it.
func (s *Service) RegistryAuthFor(t *Task) string {
	if t.Beside != "" {
		return ""
	}
	return s.RegistryAuth
}

func (s *Service) hookRevision(h Hook, i int) *Revision {
	r := s.Revision().Clone()
	r.SpecVersion = s.SpecVersion + uint64(i+1)*hookVersions
	r.Endpoint = nil
	c := r.Spec.ContainerSpec
	c.Args = h.Command
	c.Env = slices.Concat(c.Env, h.Environment)
	if len(h.Entrypoint) > 0 {
		c.Command = h.Entrypoint
	}
	c.Image = cmp.Or(h.Image, c.Image)
	c.User = cmp.Or(h.User, c.User)
	c.Dir = cmp.Or(h.WorkingDir, c.Dir)
	c.Healthcheck = &container.HealthConfig{Test: []string{"NONE"}}
	DropForOneOff(label.Container, c.Labels)
	r.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	if r.Spec.Resources != nil {
		r.Spec.Resources.Reservations = nil
	}
	if r.Spec.Placement != nil {
		r.Spec.Placement.MaxReplicas = 0
	}
	return r
}

// PlanHooks sets PreStart for a service that is created (old is nil), or updated by a user. Hooks run if the task spec
// or the ports change, but not if tasks are only restarted, moved or scaled. An update after a failure tries again,
// unless it scales the service. A rollback runs no hook, so it must never lead to a spec whose hooks have not
// succeeded.
func (s *Service) PlanHooks(old *Service, rollback bool) {
	work := func(s *Service) any {
		t := Ordered(TaskSpecOf(&s.Spec))
		t.Placement, t.ForceUpdate = nil, 0
		return []any{t, OrderedPorts(s.Spec.EndpointSpec)}
	}
	switch {
	case rollback && old.PreStart != nil:
		s.PreStart = nil
		s.PreviousSpec, s.PreviousRegistryAuth = nil, ""
	case rollback, len(PreStartHooks(&s.Spec)) == 0:
		s.PreStart = nil
	case old == nil:
		s.PreStart = &PreStart{}
	case old.PreStart == nil:
		if !SameJSON(work(s), work(old)) {
			s.PreStart = &PreStart{Before: old.SpecVersion}
		}
	case !SameJSON(work(s), work(old)), old.PreStart.Failed && SameJSON(s.Spec.Mode, old.Spec.Mode):
		s.PreStart = &PreStart{Before: old.PreStart.Before}
	default:
		s.UpdateStatus = old.UpdateStatus
	}
}
