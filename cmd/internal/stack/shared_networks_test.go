package stack

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
)

func TestOmitAliases(t *testing.T) {
	attached := func(key, networks string) (s swarm.ServiceSpec) {
		for name := range strings.FieldsSeq(networks) {
			s.TaskTemplate.Networks = append(s.TaskTemplate.Networks,
				swarm.NetworkAttachmentConfig{Target: name, Aliases: []string{key}})
		}
		return s
	}
	for name, tt := range map[string]struct {
		web, db, deployed string
		keepsAlias        bool
	}{
		"alone in the network":       {web: "proxy", db: "own"},
		"they also meet in another":  {web: "own proxy", db: "own proxy"},
		"they meet only there":       {web: "own proxy", db: "proxy", keepsAlias: true},
		"an admin has given it":      {web: "proxy", deployed: "proxy-id", keepsAlias: true},
		"it has the alias elsewhere": {web: "proxy", deployed: "own-id"},
	} {
		stack := &compose.Stack{
			Name:     "shop",
			Networks: []compose.Network{{Name: "own"}, {Name: "proxy", External: true}},
			Services: []compose.Service{
				{Key: "web", Spec: attached("web", tt.web)}, {Key: "db", Spec: attached("db", tt.db)},
			},
		}
		deployed := []swarm.Service{{Spec: attached("web", tt.deployed)}}
		labels := map[string]string{api.LabelSharedWith: "shop"}
		omitAliasesIn(network.Summary{ID: "proxy-id", Name: "proxy", Labels: labels}, stack, deployed)
		for _, a := range stack.Services[0].Spec.TaskTemplate.Networks {
			if want := tt.keepsAlias || a.Target == "own"; (len(a.Aliases) == 1) != want {
				t.Errorf("%s: web has the aliases %v in %s", name, a.Aliases, a.Target)
			}
		}
	}
}

func TestOmitAliasesAfterSharingHasEnded(t *testing.T) {
	attached := func(target string, aliases ...string) (s swarm.ServiceSpec) {
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: target, Aliases: aliases}}
		return s
	}
	stack := &compose.Stack{Name: "shop", Services: []compose.Service{{Key: "web", Spec: attached("proxy", "web")}}}
	deployed := []swarm.Service{{Spec: attached("proxy-id")}}
	if changed := omitAliasesIn(network.Summary{ID: "proxy-id", Name: "proxy"}, stack, deployed); len(changed) != 1 {
		t.Error("an unchanged deploy asks for an alias that needs an admin")
	}
}
