package apiserver

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
)

// A label binds a published port to addresses. A label that would have no effect is rejected.
func TestPublishAt(t *testing.T) {
	_, c := startManager(t)
	const label = "meshswarm.publish.8080/tcp"
	type edits = []func(*swarm.ServiceSpec)
	onHost := func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network.NetworkHost}}
	}
	for _, tt := range []struct {
		name  string
		edits edits
		want  string
	}{
		{"on all nodes", edits{publish(8080, ""), withLabel(label, "127.0.0.1,::1")}, ""},
		{"on the task's node", edits{publish(8080, "host"), withLabel(label, "127.0.0.1")}, ""},
		{"no address", edits{publish(8080, ""), withLabel(label, "localhost")},
			`invalid label meshswarm.publish.8080/tcp="localhost": "localhost" is not an IP address`},
		{"another protocol", edits{publish(8080, ""), withLabel("meshswarm.publish.8080/udp", "127.0.0.1")},
			"the service does not publish port 8080/udp"},
		{"no protocol", edits{publish(8080, ""), withLabel("meshswarm.publish.8080", "127.0.0.1")},
			"does not publish port 8080: name one that it does, such as meshswarm.publish.8080/tcp"},
		{"a port without a number", edits{publish(0, ""), withLabel("meshswarm.publish.0/tcp", "127.0.0.1")},
			"does not publish port 0/tcp"},
		{"the machine's network",
			edits{publish(80, "host"), onHost, withLabel("meshswarm.publish.80/tcp", "127.0.0.1")},
			`port 80 cannot be bound to 127.0.0.1: with network "host" the program itself chooses`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := c.ServiceCreate(t.Context(), spec("x", tt.edits...), swarm.ServiceCreateOptions{})
			if (err != nil) != (tt.want != "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("%v, want %q", err, tt.want)
			}
			if err == nil {
				if err := c.ServiceRemove(t.Context(), "x"); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// A client that does not know the label can remove the port, and change other things later.
func TestPublishAtIsLeftOver(t *testing.T) {
	_, c := startManager(t)
	id := create(t, c, spec("db", publish(5432, ""), withLabel("meshswarm.publish.5432/tcp", "127.0.0.1")))
	for _, change := range []func(*swarm.ServiceSpec){
		func(s *swarm.ServiceSpec) { s.EndpointSpec.Ports = nil },
		func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = "db:2" },
	} {
		s := inspect(t, c, id)
		change(&s.Spec)
		if _, err := c.ServiceUpdate(t.Context(), id, s.Version, s.Spec, swarm.ServiceUpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// If no node can open a service's port, the tasks of the service show the error.
func TestPublishedNowhere(t *testing.T) {
	fc, c := startManager(t)
	id := create(t, c, spec("db", publish(5432, ""), withLabel("meshswarm.publish.5432/tcp", "10.9.9.9")))
	s := fc.store.View().Service(id).Clone()
	s.Endpoint.Ports = s.Spec.EndpointSpec.Ports
	fc.change(t, s)
	for _, n := range fc.store.View().Nodes() {
		n = n.Clone()
		n.PortsElsewhere = []string{"5432/tcp"}
		fc.change(t, n)
	}
	addTask(t, fc, id, "db1task", 1, swarm.TaskStateRunning, swarm.TaskStateRunning)
	task, _, err := c.TaskInspectWithRaw(t.Context(), "db1task")
	if want := "port 5432/tcp is open on no node: none has the address 10.9.9.9 to publish on"; err != nil ||
		task.Status.Err != want {
		t.Errorf("%q, %v, want %q", task.Status.Err, err, want)
	}
}
