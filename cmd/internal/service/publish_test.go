package service

import (
	"maps"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/portrange/portrangetest"

	"github.com/meshswarm/meshswarm/state"
)

func TestPublishOption(t *testing.T) {
	const label = "meshswarm.publish."
	for _, tt := range []struct {
		name   string
		values []string
		ports  string
		labels map[string]string
		err    string
	}{
		{"everywhere", []string{"8080:80"}, "8080:80/tcp/ingress", nil, ""},
		{"on purpose", []string{"0.0.0.0:8080:80"}, "8080:80/tcp/ingress",
			map[string]string{label + "8080/tcp": "0.0.0.0"}, ""},
		{"UDP needs no label", []string{"0.0.0.0:53:53/udp"}, "53:53/udp/ingress", nil, ""},
		{"an address", []string{"127.0.0.1:5432:5432"}, "5432:5432/tcp/ingress",
			map[string]string{label + "5432/tcp": "127.0.0.1"}, ""},
		{"IPv6", []string{"[::1]:5353:53/udp"}, "5353:53/udp/ingress",
			map[string]string{label + "5353/udp": "::1"}, ""},
		{"IPv6 without brackets", []string{"::1:5353:53/udp"}, "5353:53/udp/ingress",
			map[string]string{label + "5353/udp": "::1"}, ""},
		{"long form", []string{"published=5432,target=5432,mode=host,host_ip=10.0.0.5"}, "5432:5432/tcp/host",
			map[string]string{label + "5432/tcp": "10.0.0.5"}, ""},
		{"two addresses", []string{"127.0.0.1:53:53/udp", "10.0.0.5:53:53/udp"}, "53:53/udp/ingress",
			map[string]string{label + "53/udp": "127.0.0.1,10.0.0.5"}, ""},
		{"two at once", []string{"published=53,target=53,host_ip=::1,host_ip=127.0.0.1"}, "53:53/tcp/ingress",
			map[string]string{label + "53/tcp": "::1,127.0.0.1"}, ""},
		{"a range", []string{"127.0.0.1:8000-8001:8000-8001"}, "8000:8000/tcp/ingress, 8001:8001/tcp/ingress",
			map[string]string{label + "8000/tcp": "127.0.0.1", label + "8001/tcp": "127.0.0.1"}, ""},
		{"long ranges", []string{"published=90-91,target=80-81,mode=host"}, "90:80/tcp/host, 91:81/tcp/host",
			nil, ""},
		{"one target", []string{"published=90-91,target=80"}, "90:80/tcp/ingress, 91:80/tcp/ingress", nil, ""},
		{"one published port", []string{"published=90,target=80-81"}, "", nil, "ranges of the same length"},
		{"other lengths", []string{"published=90-92,target=80-81"}, "", nil, "ranges of the same length"},
		{"descending", []string{"published=91-90,target=81-80"}, "", nil, "ascending ranges"},
		{"no number", []string{"127.0.0.1::80"}, "", nil, "a port with an address needs a number: write " +
			"127.0.0.1:8080:80"},
		{"no address", []string{"target=80,published=80,host_ip=localhost"}, "", nil,
			`invalid address "localhost" of a published port`},
		{"no address, either", []string{"localhost:80:80"}, "", nil, "localhost"},
		{"no port", []string{"127.0.0.1:80:x"}, "", nil, "invalid containerPort: x"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var o publishOption
			var err error
			for _, v := range tt.values {
				if err = o.Set(v); err != nil {
					break
				}
			}
			if tt.err != "" {
				if err == nil || !strings.Contains(err.Error(), tt.err) {
					t.Errorf("%v, want %q", err, tt.err)
				}
				return
			}
			spec := swarm.ServiceSpec{}
			o.addLabels(&spec)
			if err != nil || o.String() != tt.ports || !maps.Equal(spec.Labels, tt.labels) {
				t.Errorf("%s %v, %v; want %s %v", o.String(), spec.Labels, err, tt.ports, tt.labels)
			}
		})
	}
}

// A port that is published again gets the addresses of the new value. A port that is removed leaves no label.
func TestPublishRelabels(t *testing.T) {
	const label = "meshswarm.publish.5432/tcp"
	for _, tt := range []struct{ name, old, add, want string }{
		{"another address", "127.0.0.1", "10.0.0.5:5432:5432", "10.0.0.5"},
		{"everywhere now", "127.0.0.1", "5432:5432", ""},
		{"another port", "127.0.0.1", "8080:80", "127.0.0.1"},
	} {
		var o publishOption
		if err := o.Set(tt.add); err != nil {
			t.Fatal(err)
		}
		spec := swarm.ServiceSpec{
			Labels: map[string]string{label: tt.old,
				"meshswarm.publish.80/tcp": "127.0.0.1"},
			EndpointSpec: &swarm.EndpointSpec{Ports: []swarm.PortConfig{{PublishedPort: 5432, TargetPort: 5432}}},
		}
		o.updateLabels(&spec)
		if spec.Labels[label] != tt.want || len(spec.Labels) > 1 {
			t.Errorf("%s: %v, want %q", tt.name, spec.Labels, tt.want)
		}
	}
}

// The lists show at which addresses a port is open.
func TestPublishedHosts(t *testing.T) {
	ports := []swarm.PortConfig{
		{Protocol: "tcp", PublishedPort: 80, TargetPort: 80, PublishMode: "ingress"},
		{Protocol: "tcp", PublishedPort: 81, TargetPort: 81, PublishMode: "ingress"},
		{Protocol: "tcp", PublishedPort: 82, TargetPort: 82, PublishMode: "ingress"},
	}
	labels := map[string]string{"meshswarm.publish.81/tcp": "127.0.0.1,::1",
		"meshswarm.publish.82/tcp": "127.0.0.1,::1"}
	service := Row{s: swarm.Service{Endpoint: swarm.Endpoint{Ports: ports},
		Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: labels}}}}
	want := "*:80->80/tcp, 127.0.0.1:81-82->81-82/tcp, [::1]:81-82->81-82/tcp"
	if got := service.Ports(); got != want {
		t.Errorf("service ls: %s, want %s", got, want)
	}
	task := taskRow{t: swarm.Task{Annotations: swarm.Annotations{Labels: labels},
		Status: swarm.TaskStatus{PortStatus: swarm.PortStatus{Ports: ports[:2]}}}}
	want = "*:80->80/tcp,127.0.0.1:81->81/tcp,[::1]:81->81/tcp"
	if got := task.Ports(); got != want {
		t.Errorf("service ps: %s, want %s", got, want)
	}
	task.t.Status.PortStatus.Ports = portrangetest.Coturn("host")
	want = "*:3478->3478/tcp,*:3478->3478/udp,*:49152-65535->49152-65535/udp"
	if got := task.Ports(); got != want {
		t.Errorf("service ps: %.200s, want %s", got, want)
	}
}

// A port can be removed with the value that published it.
func TestPublishRemove(t *testing.T) {
	ports := []swarm.PortConfig{{PublishedPort: 5432, TargetPort: 5432}, {PublishedPort: 80, TargetPort: 8080}}
	var rm publishOption
	if err := rm.Set("127.0.0.1:5432:5432"); err != nil {
		t.Fatal(err)
	}
	if left := changePorts(ports, nil, rm.Value()); len(left) != 1 || left[0].TargetPort != 8080 {
		t.Errorf("left are %+v", left)
	}
}

// Managers of the last release refuse the label with all addresses.
func TestOmitAllAddresses(t *testing.T) {
	for level, want := range map[int]int{state.Oldest: 1, state.Level: 2} {
		var spec swarm.ServiceSpec
		spec.Labels = map[string]string{state.LabelPublish + "80/tcp": "0.0.0.0", state.LabelPublish + "81/tcp": "::1"}

		OmitAllAddresses(&spec, level)
		if len(spec.Labels) != want {
			t.Errorf("at level %d, the labels are %v, want %d of them", level, spec.Labels, want)
		}
	}
}
