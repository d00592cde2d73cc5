package service

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// nodeAnswering returns a node with answers by the last element of a path.
func nodeAnswering(t *testing.T, answers map[string]any) *client.Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewEncoder(w).Encode(answers[path.Base(r.URL.Path)]); err != nil {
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

func serviceOfShop(id, key string) swarm.Service {
	s := swarm.Service{ID: id}
	s.Spec.Name, s.Spec.Labels = "shop_"+key, map[string]string{state.LabelStack: "shop"}
	return s
}

func TestFailedRunNamesRefusals(t *testing.T) {
	began := time.Unix(1e9, 0)
	node := nodeAnswering(t, map[string]any{"egress": api.Egress{
		Machine: []api.MachinePort{{Protocol: "tcp", Port: 9001}},
		Refused: []api.RefusedDestination{
			{Host: "new.test", Port: 443, Entry: "new.test:443", Last: began},
			{Host: "old.test", Last: began.Add(-time.Hour)},
		},
	}})

	var out strings.Builder
	for _, outcome := range []error{nil, errReaderLeft, &command.StatusError{Code: 1}} {
		noteRefusals(t.Context(), &command.Program{Err: &out}, node, serviceOfShop("x", "web"), began, outcome)
	}

	want := "note: the service was refused port 9001/tcp of its own machine: if it needs that, add `" +
		egress.MachineLine + "` to the service\n" +
		"note: the service was refused new.test:443: if it needs that, add `- \"new.test:443\"` to its x-egress\n"
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}

func TestRefusalsOnHoldNameTheTakeOver(t *testing.T) {
	began := time.Unix(1e9, 0)
	e := api.Egress{OnHold: true, Refused: []api.RefusedDestination{{Host: "pay.test", Protocol: "dns", Last: began}}}
	node := nodeAnswering(t, map[string]any{"egress": e})

	var noted, explained strings.Builder
	failed := &command.StatusError{Code: 1}
	noteRefusals(t.Context(), &command.Program{Err: &noted}, node, serviceOfShop("x", "web"), began, failed)
	if err := printEgress(&command.Program{Out: &explained}, &e, ""); err != nil {
		t.Fatal(err)
	}

	for _, text := range []string{noted.String(), explained.String()} {
		if !strings.Contains(text, "pay.test") || !strings.Contains(text, "swarm take-over") {
			t.Errorf("got %q, want the destination and the command that ends the hold", text)
		}
	}
}

func TestExplainDoesNotDenyTheMachinesRefusal(t *testing.T) {
	var out strings.Builder
	e := &api.Egress{List: "a.test", Machine: []api.MachinePort{{Protocol: "tcp", Port: 9001}}}
	err := printEgress(&command.Program{Out: &out}, e, "add the line")
	if err != nil || !strings.HasSuffix(out.String(), "No other destination was refused.\n") {
		t.Errorf("got %v and:\n%s", err, &out)
	}
}

// profileP is a project whose service p is in an inactive profile.
type profileP struct{ Profiles }

func (profileP) Source() compose.Source { return compose.Source{} }

func (profileP) Create(_ context.Context, _ *client.Client, name string, _ bool) (*Temporary, error) {
	if name != "p" {
		return nil, ErrNoProject
	}
	return &Temporary{ID: "temporary"}, nil
}

func TestNamesWinOverIDPrefixes(t *testing.T) {
	other := swarm.Service{ID: "pq1"}
	node := nodeAnswering(t, map[string]any{
		"p": other, "pq": other, "services": []swarm.Service{other, serviceOfShop("x", "p")},
	})

	for name, want := range map[string]string{"p": "temporary", "pq": other.ID} {
		const noDeps = false
		s, err := findRunnable(t.Context(), &command.Program{}, node, profileP{}, name, noDeps)
		if err != nil || s.ID != want {
			t.Errorf("run %s: got %+v and %v, want the service %s", name, s, err, want)
		}
	}

	p := &command.Program{Err: &strings.Builder{}}
	found, _, err := findServices(t.Context(), p, node, []string{"p", "pq"}, composeNames)
	if err != nil || strings.Join(found, " ") != "shop_p pq1" {
		t.Errorf("ps: got %q and %v", found, err)
	}
}
