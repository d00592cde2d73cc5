package control

import (
	"encoding/json"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/deploy"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// A deploy must not be refused because another one has changed the stack since the command has read it.
func TestDryRunOfAStackThatHasChanged(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		_, err := w.submit("web=app:1")
		w.must(err)
		w.settle()
		content := swarm.Annotations{Name: "key", Labels: map[string]string{state.LabelStack: testStack}}
		_, err = w.backend.CreateSecret(swarm.SecretSpec{Annotations: content, Data: []byte("x")})
		w.must(err)
		next, err := parseServices("web=app:2; gone=app:2")
		w.must(err)
		change := func(do, kind, id string, spec any) api.Change {
			text, err := json.Marshal(spec)
			w.must(err)
			return api.Change{Do: do, Kind: kind, ID: id, Spec: text}
		}
		web, gone := next.Services[0].Spec, next.Services[1].Spec
		id := w.store.View().ServiceByName("web").ID
		for name, c := range map[string]api.Change{
			"updated since":        change(deploy.Update, deploy.KindService, id, web),
			"created since":        change(deploy.Create, deploy.KindService, "", web),
			"removed since":        change(deploy.Update, deploy.KindService, "former", gone),
			"removed by both":      change(deploy.Remove, deploy.KindService, "former", nil),
			"secret created since": change(deploy.Create, deploy.KindSecret, "", content),
		} {
			for stack, refusals := range map[string]int{"": 1, testStack: 0} {
				got, err := w.backend.DryRun(api.DryRunRequest{Stack: stack, Changes: []api.Change{c}})
				if err != nil || len(got.Refused) != refusals {
					t.Errorf("%s, for stack %q: %v, %v", name, stack, got.Refused, err)
				}
			}
		}
		taken := []api.Change{change(deploy.Create, deploy.KindService, "", web)}
		if got, err := w.backend.DryRun(api.DryRunRequest{Stack: "other", Changes: taken}); len(got.Refused) != 1 {
			t.Errorf("the service of another stack: %v, %v", got.Refused, err)
		}
	})
}
