package health

import (
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestAddressProblem(t *testing.T) {
	now := time.Now()
	for name, tt := range map[string]struct {
		vip  string
		age  time.Duration
		want Code
	}{
		"it has its address": {vip: "10.9.0.53/24", age: time.Hour},
		"it has just asked":  {vip: "10.9.0.2/24"},
		"it has waited long": {vip: "10.9.0.2/24", age: time.Hour, want: CodeFixedAddress},
	} {
		var s swarm.Service
		s.Spec.Labels = map[string]string{state.LabelFixedAddresses: "10.9.0.53"}
		s.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{Addr: tt.vip}}
		s.UpdatedAt = now.Add(-tt.age)

		if got := addressProblem(&s, now); got.Code != tt.want {
			t.Errorf("%s: got %+v, want the code %q", name, got, tt.want)
		}
	}
}
