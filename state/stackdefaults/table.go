package stackdefaults

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// Default is a row of the table.
type Default struct {
	// Name is stored in the exceptions of stacks, so it never changes. Effect says what adopting the default does.
	Name, Effect string
	// since is the lowest number of a stack that has the default; 0 stands for all stacks.
	since int
	// protectsData is set if every deploy adopts the default, so that lacking it is no exception.
	protectsData bool

	// label and value are what a service gets. The defaults of a whole stack have neither.
	label, value string
	// applies reports whether a service gets the label; nil stands for all services.
	applies func(Stack, *swarm.ServiceSpec) bool
	// matters reports whether the label makes a difference to a service; nil stands for all services.
	matters func(*swarm.ServiceSpec) bool
}

// The table. A released row never changes: a new default is a new row, with a new number.
var (
	// SafeDeploys applies to every deploy. The number only says whether an unsafe one in the history was by choice.
	SafeDeploys = &Default{
		Name: "safe-deploys", Effect: "a failed deploy is undone, and --prune waits for its success",
		since: 6,
	}
	ProjectPaths = &Default{
		Name: "project-paths", Effect: "the project's paths are mounted as in a first deploy",
		since: 6,
	}
	Devices = &Default{
		Name: "devices", Effect: "tasks get what their files list under devices, and run only on nodes that have it",
		since: 6,
	}

	Order = &Default{
		Name: "update-order", Effect: "a site's new task starts before the old one stops, if that is safe",
		label: state.LabelUpdateOrder, value: state.OrderAuto,
		applies: func(_ Stack, spec *swarm.ServiceSpec) bool {
			return servesSite(spec) && updateConfig(spec).Order == ""
		},
	}
	Probes = &Default{
		Name: "probes", Effect: "a site's new task has to answer a request before it gets traffic",
		label: state.LabelProbe, value: "true",
		applies: func(s Stack, spec *swarm.ServiceSpec) bool { return servesSite(spec) && !s.OptedOut },
	}
	names = &Default{
		Name: "names", Effect: "a task reaches itself by its service's names",
		label: state.LabelHabits, value: string(state.HabitNames),
	}
	slowStart = &Default{
		Name: "slow-start", Effect: "a task has the whole update timeout to become healthy",
		label: state.LabelHabits, value: string(state.HabitSlowStart),
		applies: func(_ Stack, spec *swarm.ServiceSpec) bool { // with a rollback, a bad version has to be gone soon
			return updateConfig(spec).FailureAction != swarm.UpdateFailureActionRollback
		},
	}
	peers = &Default{
		Name: "peers", Effect: "the members of a cluster find each other while they start",
		label: state.LabelHabits, value: string(state.HabitPeers),
	}
	binds = &Default{
		Name: "binds", Effect: "tasks run only on nodes that have the sources of their bind mounts",
		label: state.LabelHabits, value: string(state.HabitBinds),
		matters: func(spec *swarm.ServiceSpec) bool { return len(state.Binds(spec.TaskTemplate.ContainerSpec)) > 0 },
	}
	SharedVolumes = &Default{
		Name: "shared-volumes", Effect: "all replicas use one volume for each name, on one node",
		label: state.LabelVolumePlacement, value: state.VolumesShared, protectsData: true,
		matters: func(spec *swarm.ServiceSpec) bool {
			return len(state.LocalVolumes(spec.TaskTemplate.ContainerSpec)) > 0
		},
	}
	unnamedVolumes = &Default{
		Name: "unnamed-volumes", Effect: "a new task gets the unnamed volumes of the one before",
		label: state.LabelKeepUnnamed, value: "true", protectsData: true,
		applies: isNoJob,
	}
	ImageVolumes = &Default{
		Name: "image-volumes", Effect: "unnamed volumes are also kept where the image has files",
		label: state.LabelUnnamedGeneration, value: state.FirstGeneration, protectsData: true,
		applies: isNoJob,
	}
)

// OfServices are the defaults that give a service a label, and OfSites those among them that come with a site.
var (
	OfServices = []*Default{Order, Probes, names, slowStart, peers, binds, SharedVolumes, unnamedVolumes, ImageVolumes}
	OfSites    = []*Default{Order, Probes}
)

func isJob(spec *swarm.ServiceSpec) bool { return state.ModeOf(spec.Mode).Job() }

// servesSite reports whether a service has a site that leads to its tasks.
func servesSite(spec *swarm.ServiceSpec) bool {
	return len(state.FormerPorts{}.Sites(spec.Labels)) > 0 && !isJob(spec)
}

func updateConfig(spec *swarm.ServiceSpec) swarm.UpdateConfig {
	if spec.UpdateConfig == nil {
		return swarm.UpdateConfig{}
	}
	return *spec.UpdateConfig
}

func isNoJob(_ Stack, spec *swarm.ServiceSpec) bool { return !isJob(spec) }

// Label returns the default's label with its value, as a user would set it.
func (d *Default) Label() string { return d.label + "=" + d.value }

// Matters reports whether the default makes a difference to a service.
func (d *Default) Matters(spec *swarm.ServiceSpec) bool { return d.matters == nil || d.matters(spec) }

// isHabit reports whether the default's value is one element of its label's list.
func (d *Default) isHabit() bool { return d.label == state.LabelHabits }

// In returns the value that labels have for the default, or "".
func (d *Default) In(labels map[string]string) string {
	switch {
	case !d.isHabit():
		return labels[d.label]
	case state.Habit(d.value).In(labels):
		return d.value
	}
	return ""
}

// Set gives labels a value for the default. "" removes it.
func (d *Default) Set(labels map[string]string, value string) {
	if d.isHabit() {
		list := slices.DeleteFunc(strings.Split(labels[d.label], ","), func(h string) bool {
			return h == "" || h == d.value
		})
		value = strings.Trim(strings.Join(append(list, value), ","), ",")
	}
	if value == "" {
		delete(labels, d.label)
		return
	}
	labels[d.label] = value
}
