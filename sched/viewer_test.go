package sched

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// checkViewer checks that a viewer sees why each task waits, in whichever scenario: what the API leaves of its error
// begins with the same words. So does the problem of each volume set.
func (w *world) checkViewer() {
	if _, measuring := w.t.(*testing.B); measuring {
		return // reading all tasks after each step would cost more than the leader does
	}
	v := w.store.View()
	for _, s := range v.VolumeSets() {
		words := strings.Fields(s.Problem)
		shown := reason.Shown(s.Reasons.Of(s.Problem))
		beginsAlike := strings.HasPrefix(shown, strings.Join(words[:min(len(words), 3)], " "))
		isMarked := s.Problem == "" || reason.TableOf(s.Reasons.Of(s.Problem)) != ""
		if !beginsAlike || !isMarked || strings.Contains(shown, "node.labels") {
			w.t.Errorf("a viewer sees %q of %q, with the table %q", shown, s.Problem, s.Reasons)
		}
	}
	for _, s := range v.Services() {
		for _, t := range v.TasksByService(s.ID) {
			if t.Status.State != swarm.TaskStatePending || len(strings.Fields(t.Status.Err)) < 3 {
				continue
			}
			shown := reason.Shown(t.StatusErr())
			if !strings.HasPrefix(shown, strings.Join(strings.Fields(t.Status.Err)[:3], " ")) {
				w.t.Errorf("a viewer sees %q of %q", shown, t.Status.Err)
			}
		}
	}
}

// TestViewerSeesSetProblem: a viewer gets the leader's own words, but no constraint and no host path.
func TestViewerSeesSetProblem(t *testing.T) {
	const constraint, directory = "node.labels.hunter2==x", "/srv/hunter2"
	const noCopy = "has nodes for only 0 of 1 copies: b "
	for name, c := range map[string]struct {
		change func(spec *swarm.ServiceSpec, holder, other *state.Node)
		want   string
	}{
		"a node that is down": {
			func(_ *swarm.ServiceSpec, _, other *state.Node) { other.Status.State = swarm.NodeStateDown },
			noCopy + "is down",
		},
		"the constraint for keepers": {
			func(spec *swarm.ServiceSpec, _, _ *state.Node) { spec.Labels[state.LabelVolumeKeepers] = constraint },
			noCopy + "does not satisfy … " + reason.Hidden,
		},
		"the service's constraint": {
			func(spec *swarm.ServiceSpec, _, _ *state.Node) {
				spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{constraint}}
			},
			noCopy + "cannot run db " + reason.Hidden,
		},
		"a host path": {
			func(spec *swarm.ServiceSpec, holder, _ *state.Node) {
				container := spec.TaskTemplate.ContainerSpec
				bind := mount.Mount{Type: mount.TypeBind, Source: directory, Target: "/files"}
				container.Mounts = append(container.Mounts, bind)
				holder.Paths = []state.DataPath{{Kind: state.PathDirectory, Path: directory, Slot: 1}}
				holder.Spec.Availability = swarm.NodeAvailabilityDrain
			},
			"stays on the drained node a, with its tasks: service db also has files in the directory …, which would " +
				"stay behind: make that a volume, or set the label " + state.LabelSharedBinds + "=true to move " +
				"without it " + reason.Hidden,
		},
	} {
		t.Run(name, func(t *testing.T) {
			set := plannedSet(t, c.change)
			if got := reason.Shown(set.Reasons.Of(set.Problem)); got != c.want {
				t.Errorf("a viewer sees %q of %q, want %q", got, set.Problem, c.want)
			}
		})
	}
}

// plannedSet returns the set of a service that asks for one copy, after one plan in a swarm of two nodes. It checks
// that the next plan changes nothing.
func plannedSet(t *testing.T, change func(spec *swarm.ServiceSpec, holder, other *state.Node)) *state.VolumeSet {
	t.Helper()
	holder, other := &state.Node{ID: "a", Volumes: []state.Volume{{Name: "data"}}}, &state.Node{ID: "b"}
	holder.Status.State, other.Status.State = swarm.NodeStateReady, swarm.NodeStateReady
	service := &state.Service{ID: "db", SpecVersion: 1}
	service.Spec.Name = "db"
	service.Spec.Labels = map[string]string{state.LabelVolumeCopies: "1"}
	service.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Image: "db", Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}},
	}
	change(&service.Spec, holder, other)

	store := state.New()
	apply := func(ops ...state.Op) {
		if err := store.Apply(store.View().Index()+1, state.Batch{Ops: ops, Time: epoch}); err != nil {
			t.Fatal(err)
		}
	}
	for _, o := range []state.Object{
		&state.Cluster{ID: "swarm", Level: state.Level}, holder, other, service,
		&state.VolumeSet{ID: "set", Holder: "a", Epoch: 1, Volumes: []string{"data"}},
	} {
		apply(state.Op{Action: state.Create, Object: o})
	}
	for _, ops := range VolumePlanner(store.View(), epoch).Plan().Batches {
		apply(ops...)
	}
	if again := VolumePlanner(store.View(), epoch).Plan().Batches; len(again) > 0 {
		t.Errorf("the next plan writes again: %+v", again[0][0].Object)
	}
	return store.View().VolumeSet("set")
}
