package deploy

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

func TestUnservedSiteNamesItsFormerPort(t *testing.T) {
	spec := func(sites string) *swarm.ServiceSpec {
		return &swarm.ServiceSpec{Labels: map[string]string{state.LabelWeb: sites}}
	}
	for before, want := range map[string]string{
		"shop.test:80":  "until this deploy, shop.test used port 80; check the port in x-web",
		"other.test:80": "check the port in x-web",
	} {
		s := &Service{Spec: *spec("shop.test:8080"), PreviousSpec: spec(before)}
		r := &run{d: &state.Deploy{Stack: "shop"}}
		if got := r.portHint(s, 8080); got != want {
			t.Errorf("after %s: %q, want %q", before, got, want)
		}
	}
}
