package stack

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func TestFixedAddressesWaitForTheUpgrade(t *testing.T) {
	for name, tt := range map[string]struct {
		level       int
		exists      bool
		label, says string
	}{
		"an upgraded swarm":   {level: state.Level, exists: true, label: "10.9.0.53"},
		"an existing service": {level: state.Oldest, exists: true, says: "with the first deploy after all nodes run"},
		"a new service":       {level: state.Oldest, label: "10.9.0.53", says: "needs meshswarm 0.8 on all nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(api.LevelHeader, strconv.Itoa(tt.level))
			}))
			defer server.Close()
			node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()

			s := compose.Service{Key: "dns"}
			s.Spec.Name, s.Spec.Labels = "mail_dns", map[string]string{state.LabelFixedAddresses: "10.9.0.53"}
			var said bytes.Buffer
			plan := newPlan(&command.Program{Err: &said}, node, &compose.Stack{Services: []compose.Service{s}}, nil)
			plan.have = &stackState{services: map[string]swarm.Service{}}
			if tt.exists {
				plan.have.services[s.Spec.Name] = swarm.Service{}
			}

			err = plan.postponeAddresses(t.Context())
			if err != nil {
				said.WriteString(err.Error())
			}
			label := s.Spec.Labels[state.LabelFixedAddresses]
			if label != tt.label || !strings.Contains(said.String(), tt.says) || (err == nil) != tt.exists {
				t.Errorf("got the label %q, %q and %v; want %q and %q", label, &said, err, tt.label, tt.says)
			}
		})
	}
}
