package control

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"
)

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	bubbletest.Test(t, func(t *testing.T) { test(t, newWorld(t)) })
}

// edit changes an object in the store, as the API of an earlier release or a node would.
func edit[T state.Object](w *world, get func(state.View) T, change func(T)) {
	w.t.Helper()
	w.pass(time.Second) // until the leader rests
	o := get(w.store.View()).CloneObject().(T)
	change(o)
	w.must(w.propose(updateOp(o)))
}

func (w *world) create(name string, change func(*swarm.ServiceSpec)) error {
	spec := swarm.ServiceSpec{Name: name}
	spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "app:1"}
	change(&spec)
	_, err := w.backend.CreateService(spec, "", false)
	return err
}

// running returns a service's running tasks as the API shows them, once the leader and the nodes have had their time.
func (w *world) running(name string) (tasks []swarm.Task) {
	w.pass(3 * time.Second)
	v := w.store.View()
	for _, t := range v.TasksByService(v.ServiceByName(name).ID) {
		if t.Status.State == swarm.TaskStateRunning && t.DesiredState == swarm.TaskStateRunning {
			tasks = append(tasks, newTaskView(v).task(t))
		}
	}
	return tasks
}

func text(kib int) string { return strings.Repeat("x", kib<<10) }

// shuffled publishes ports in the order of the docker command.
func shuffled(ports []swarm.PortConfig) func(*swarm.ServiceSpec) {
	rand.Shuffle(len(ports), func(i, j int) { ports[i], ports[j] = ports[j], ports[i] })
	return func(s *swarm.ServiceSpec) { s.EndpointSpec = &swarm.EndpointSpec{Ports: ports} }
}

func scaleTo(n uint64) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n} }
}

func wantInvalid(t *testing.T, err error, want string) {
	t.Helper()
	if !cerrdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %.300v, want a refusal with %q", err, want)
	}
}

func TestTooLargeIsRefused(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		labels := func(kib int) map[string]string { return map[string]string{"text": text(kib)} }
		for want, change := range map[string]func(*swarm.ServiceSpec){
			"its environment variables take 800 KiB": func(s *swarm.ServiceSpec) {
				s.TaskTemplate.ContainerSpec.Env = []string{"A=" + text(800)}
			},
			"its environment variables take 600 KiB": func(s *swarm.ServiceSpec) { // it could never be restarted
				s.TaskTemplate.ContainerSpec.Env = []string{"A=" + text(600)}
			},
			"its labels take 1500 KiB": func(s *swarm.ServiceSpec) { s.Labels = labels(1500) }, // no room is left
			"its mounts take": func(s *swarm.ServiceSpec) {
				c := s.TaskTemplate.ContainerSpec
				for i := range 800 {
					c.Mounts = append(c.Mounts, mount.Mount{Type: "tmpfs", Target: fmt.Sprint("/", text(1), i)})
				}
			},
			"its published ports take": func(s *swarm.ServiceSpec) { // they fit twice, and the endpoint adds one more
				everyOther := slices.DeleteFunc(portrangetest.Ports("udp", "ingress", 10000, 23999),
					func(p swarm.PortConfig) bool { return p.TargetPort%2 == 0 })
				shuffled(everyOther)(s)
			},
			"too large for so many replicas: its container labels take 300 KiB": func(s *swarm.ServiceSpec) {
				s.TaskTemplate.ContainerSpec.Labels = labels(300)
				scaleTo(1000)(s)
			},
		} {
			wantInvalid(t, w.create("big", change), want)
		}

		n := w.store.View().Node("n1")
		spec := swarm.NodeSpec{Role: "worker", Availability: "active",
			Labels: labels(1500)}
		err := w.backend.UpdateNode(n.ID, n.Version.Index, spec)
		wantInvalid(t, err, "node n1 is too large to be stored: its labels")
		w.backend.HasNetwork = func(string) bool { return false }
		_, err = w.backend.CreateNetwork(network.CreateRequest{
			Name: "big", Driver: "overlay", Labels: labels(1500),
		})
		wantInvalid(t, err, "network big is too large to be stored: its labels")

		// A node that 0.5 has let grow as large can still be drained.
		edit(w, func(v state.View) *state.Node { return v.Node("n1") }, func(n *state.Node) { n.Spec = spec })
		spec.Availability = swarm.NodeAvailabilityDrain
		w.must(w.backend.UpdateNode(n.ID, n.Version.Index, spec))
	})
}

func TestStoredPortsAreSortedWithoutRestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ports := portrangetest.Ports("udp", "ingress", 10000, 14299)
		w.must(w.create("old", shuffled(ports)))
		first := w.running("old")

		// 0.5 stored the ports in the order in which they came.
		edit(w, func(v state.View) *state.Service { return v.ServiceByName("old") }, func(s *state.Service) {
			s.Spec.EndpointSpec.Ports = slices.Clone(ports)
		})
		edit(w, func(v state.View) *state.Revision { return v.Revision(first[0].ServiceID, 1) },
			func(r *state.Revision) { r.Endpoint.Ports = slices.Clone(ports) })

		w.must(w.byHand("old", scaleTo(3)))
		tasks := w.running("old")
		if len(tasks) != 3 || !slices.ContainsFunc(tasks, func(t swarm.Task) bool { return t.ID == first[0].ID }) {
			t.Errorf("%d tasks run, or sorting the ports has replaced the first", len(tasks))
		}
		w.must(w.byHand("old", func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Env = []string{"A=1"} }))
	})
}

func TestDeployWithRange(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, image := range []string{"app:1", "app:2"} {
			r, err := parseServices("turn=" + image)
			w.must(err)
			shuffled(portrangetest.Coturn("ingress"))(&r.Services[0].Spec)
			_, err = w.backend.submit(testStack, ada, r)
			w.must(err)
			if tasks := w.running("turn"); len(tasks) != 1 || tasks[0].Spec.ContainerSpec.Image != image {
				t.Fatalf("%d tasks run, or not %s: %s", len(tasks), image, w.history()[0].Error)
			}
		}
		errs := map[string]string{}
		for port := 50000; port < 60000; port++ {
			errs[fmt.Sprint(port, "/udp")] = fmt.Sprintf("port %d: too many open files", port)
		}
		node := func(v state.View) *state.Node { return v.Node("n1") }
		edit(w, node, func(n *state.Node) { n.PortErrors = portrange.Bound(errs) })
		const want = "port 50000/udp and 9999 more are not served on n1: too many open files"
		if got := w.running("turn")[0].Status.Err; got != want {
			t.Errorf("the task's error is %.300q, want %q", got, want)
		}
	})
}

// 0.5 has accepted services that leave the leader no room. Such a service says so, keeps its tasks, and can be removed.
func TestFullService(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(w.create("full", scaleTo(1)))
		first := w.running("full")[0]
		get := func(v state.View) *state.Service { return v.ServiceByName("full") }
		s := get(w.store.View()).Clone()
		s.SpecVersion++
		s.Spec.TaskTemplate.ContainerSpec.Image = "app:2"
		s.Spec.Labels = map[string]string{"text": ""}
		const forTime = 14 // less than a removal adds
		s.Spec.Labels["text"] = strings.Repeat("x", state.MaxBatch-opSize(specUpdateOp(s))-forTime)
		w.endTerm() // or its reaper would take the revision away
		w.must(w.propose(state.Op{Action: state.Create, Object: s.Revision()}))
		w.must(w.propose(specUpdateOp(s)))
		w.elect()

		w.must(w.create("other", scaleTo(2)))
		if n := len(w.running("other")); n != 2 {
			t.Errorf("%d tasks of another service run", n)
		}
		shown, err := w.backend.GetService("full", false)
		w.must(err)
		why := state.WhySetAside(w.store.View(), get(w.store.View())).String()
		if u := shown.UpdateStatus; why == "" || u == nil || u.State != swarm.UpdateStatePaused || u.Message != why {
			t.Errorf("the update is %+v, and the reason %q", u, why)
		}
		task := func(v state.View) *state.Task { return v.Task(first.ID) }
		edit(w, task, func(t *state.Task) { t.Status.State = swarm.TaskStateFailed })
		w.pass(state.DefaultRestartDelay)
		if tasks := w.running("full"); len(tasks) != 1 || tasks[0].Status.Err != why {
			t.Errorf("%d tasks run after a failure, or without the reason", len(tasks))
		}

		w.must(w.backend.RemoveService("full"))
		w.pass(time.Minute)
		if v := w.store.View(); v.Service(s.ID) != nil || len(v.Cluster().SetAside) > 0 {
			t.Errorf("the service or its record is left: %v", v.Cluster().SetAside)
		}
	})
}
