package agent

import (
	"net/netip"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

func TestAwaitSubnets(t *testing.T) {
	subnets := []netip.Prefix{netip.MustParsePrefix("10.88.0.0/24")}
	steps := []state.Assignments{
		{},
		{Networks: map[string]state.AssignedNetwork{"a": {Subnets: subnets}}},
		{Networks: map[string]state.AssignedNetwork{"i": {Ingress: true}}},
		{Networks: map[string]state.AssignedNetwork{"i": {Ingress: true, Subnets: subnets}}},
	}
	bubbletest.Test(t, func(t *testing.T) {
		looks := 0
		awaitSubnets(t.Context(), func() state.Assignments {
			looks++
			return steps[min(looks, len(steps))-1]
		})
		if looks != len(steps) {
			t.Errorf("the wait ended with assignments number %d, want %d", looks, len(steps))
		}

		// It also ends if the network never gets a subnet.
		awaitSubnets(t.Context(), func() state.Assignments { return state.Assignments{} })
	})
}
