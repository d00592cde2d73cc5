package stack

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestLostPortsNeedAdoptDefaults(t *testing.T) {
	web := compose.Service{At: "compose.yaml:3"}
	web.Spec.Name = "shop_web"
	node := nodeAnsweringDryRun(t, api.DryRunResponse{Seen: "1", LostPorts: []api.LostPorts{
		{Service: "shop_web", Ports: []api.MachinePort{{Protocol: "tcp", Port: 5432}}, Remedy: "add the line"},
	}})

	for name, c := range map[string]struct {
		o    Options
		want string
	}{
		"no open machines": {},
		"adopting":         {o: Options{hasOpenMachines: true, adopt: true}},
		"unchanged": {
			o: Options{hasOpenMachines: true},
			want: "compose.yaml:3: service shop_web uses port 5432/tcp of its own machine, which this deploy would " +
				"close: add the line, or deploy the whole stack with --adopt-defaults to close that",
		},
	} {
		plan := newPlan(&command.Program{}, node, &compose.Stack{Services: []compose.Service{web}}, &c.o)
		plan.have = &stackState{services: map[string]swarm.Service{"shop_web": {Spec: web.Spec}}}

		got := ""
		if err := plan.check(t.Context()); err != nil {
			got, _, _ = strings.Cut(err.Error(), "\n")
		}
		if got != c.want || (plan.describeLostPorts() != nil) != c.o.hasOpenMachines {
			t.Errorf("%s: got the error %q and the lines %q", name, got, plan.describeLostPorts())
		}
	}
}

func nodeAnsweringDryRun(t *testing.T, answer api.DryRunResponse) *client.Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)

	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node
}
