package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// refusingSwarm has the service web, two nodes that answer with the same refusals, and two that do not answer.
func refusingSwarm(list string, refused ...api.RefusedDestination) (*Backend, state.View, *state.Service) {
	s := &state.Service{ID: "web"}
	s.Spec.Name, s.Spec.Labels = "web", map[string]string{egress.Label: list}
	objects := []state.Object{s, &state.Task{ID: "task", ServiceID: s.ID, NodeID: "down"}}
	for _, id := range []string{"a", "b", "down", "gone", "silent"} {
		n := &state.Node{ID: id}
		n.Description.Hostname, n.Status.State = id, swarm.NodeStateReady
		if id == "down" || id == "gone" {
			n.Status.State = swarm.NodeStateDown
		}
		objects = append(objects, n)
	}
	b := &Backend{AskRefusals: func(_ context.Context, n *state.Node, _ string) ([]api.RefusedDestination, error) {
		if n.ID == "silent" {
			return nil, errors.New("no answer")
		}
		return refused, nil
	}}
	return b, state.New().View().With(objects), s
}

func TestEntriesForRefusals(t *testing.T) {
	for _, c := range []struct{ refused, entry, confined string }{
		{"a.example 0 dns", "a.example", "a.example"},
		{"listed.example 80 tcp", "listed.example:80", "listed.example:80"},
		{"listed.example 443 tcp", "listed.example:443", ""}, // its address is private
		{"10.0.0.1 5432 tcp", "10.0.0.1:5432", ""},
		{"2001:db8::1 53 udp", "[2001:db8::1]:53", "[2001:db8::1]:53"},
		{"192.0.2.1 0 icmp", "192.0.2.1", "192.0.2.1"},
		{"*.example 0 dns", "", ""},
		{"0.0.0.0/0 0 dns", "", ""},
		{"10.0.0.1 0 dns", "", ""},
		{"public 0 dns", "", ""},
		{"a.example:80 0 dns", "", ""},
		{"a\x1b[2J.example 0 dns", "", ""},
	} {
		r := api.RefusedDestination{Count: 3}
		if _, err := fmt.Sscan(c.refused, &r.Host, &r.Port, &r.Protocol); err != nil {
			t.Fatal(err)
		}
		b, v, s := refusingSwarm("listed.example:443", r)
		for _, want := range []string{c.entry, c.confined} {
			e := b.egressOf(t.Context(), v, s)
			if len(e.Refused) != 1 || !slices.Equal(e.Unanswered, []string{"down", "silent"}) {
				t.Fatalf("%q: %+v", c.refused, e)
			}
			if got := e.Refused[0]; got.Entry != want || got.Count != 6 || strings.Contains(got.Host, "\x1b") {
				t.Errorf("%q, confined %v: %+v, want %q", c.refused, e.PublicOnly, got, want)
			}
			s.Confinement.PublicOnly = true
		}
	}
}

// No entry opens the private address of a name to a confined stack.
func TestNoEntryForPrivateName(t *testing.T) {
	nas := api.RefusedDestination{Host: "nas.example", Addr: "10.0.0.1", Private: true, Port: 80, Protocol: "tcp"}
	b, v, s := refusingSwarm("listed.example", nas)
	for _, want := range []string{"nas.example:80", ""} {
		if got := b.egressOf(t.Context(), v, s).Refused[0]; got.Entry != want || got.Addr != nas.Addr || !got.Private {
			t.Errorf("%+v, want the entry %q", got, want)
		}
		s.Confinement.PublicOnly = true
	}
}

func TestFailedDeployNamesItsRefusals(t *testing.T) {
	now := time.Now()
	b, v, _ := refusingSwarm("none", api.RefusedDestination{Host: "old.example", Last: now.Add(-time.Hour)},
		api.RefusedDestination{Host: "10.0.0.1", Port: 5432, Protocol: "tcp", Last: now})
	d := &state.Deploy{Run: &state.DeployRun{Failure: &state.DeployFailure{Service: "web"}}}
	d.CreatedAt = now
	b.noteRefusals(t.Context(), v, d)
	if m := d.Run.Messages; len(m) != 1 || !strings.HasSuffix(m[0].Text, "does not list them: 10.0.0.1:5432") {
		t.Errorf("%+v", m)
	}
}

func TestRefusalsOnHold(t *testing.T) {
	b, _, s := refusingSwarm("", api.RefusedDestination{Host: "pay.example", Protocol: "dns", Count: 1})
	now := time.Now()
	cluster := &state.Cluster{ID: "swarm"}
	cluster.Spec.Labels = map[string]string{state.LabelRestored: now.Format(time.RFC3339Nano)}
	cluster.BeginGeneration("", now)
	node := &state.Node{ID: "a", Status: swarm.NodeStatus{State: swarm.NodeStateReady}}

	e := b.egressOf(t.Context(), state.New().View().With([]state.Object{cluster, node, s}), s)
	if !e.OnHold || len(e.Refused) != 1 || e.Refused[0].Entry != "" {
		t.Errorf("a service without a list has %+v, want the hold and a refusal without an entry", e)
	}
}
