package apiserver

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

func TestDeployerUsesWhatIsShared(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	share := func(path, stacks string) (int, string) {
		code, _, text := raw(t, socketOf(sw.admin), "POST", "/meshswarm/"+path+"/share", `{"Stacks":[`+stacks+`]}`)
		return code, text
	}
	token, err := sw.admin.SecretCreate(t.Context(),
		swarm.SecretSpec{Name: "token", Data: []byte("x")})
	if err != nil {
		t.Fatal(err)
	}
	wantAnswer(t, "a bad pattern", 400, "invalid stack")(share("secrets/token", `"a,b"`))
	wantAnswer(t, "a stack's config", 400, "whose deploys replace it")(share("configs/shop_eu_conf", `"shop"`))
	wantAnswer(t, "the ingress network", 400, "ingress")(share("networks/ingress", `"shop"`))

	user := func(key string) swarm.ServiceSpec {
		s := stackSpec("shop", key)
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop_eu_net"}}
		s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{
			SecretID: token.ID, SecretName: "token", File: &swarm.SecretReferenceFileTarget{Name: "token"},
		}}
		return s
	}
	wantAnswer(t, "before", 400, "not found")(sw.send(t, "POST /services/create", user("a")))
	wantAnswer(t, "a network", 204, "")(share("networks/shop_eu_net", `"sh*"`))
	wantAnswer(t, "a secret", 204, "")(share("secrets/token", `"blog","shop"`))
	wantAnswer(t, "removing the secret", 403, "needs an admin")(sw.send(t, "DELETE /secrets/token", nil))
	wantAnswer(t, "removing the network", 403, "needs an admin")(sw.send(t, "DELETE /networks/shop_eu_net", nil))
	wantAnswer(t, "after", 201, "ID")(sw.send(t, "POST /services/create", user("a")))

	rotated, err := api.New(sw.admin).Rotate(t.Context(), state.KindSecret, "token", []byte("y"))
	if err != nil {
		t.Fatal(err)
	}
	labelOf := func(id string) string { return sw.leader.store.View().Secret(id).Spec.Labels[api.LabelSharedWith] }
	if labelOf(rotated.ID) != "blog,shop" {
		t.Error("a rotation has ended the sharing")
	}
	wantAnswer(t, "the end", 204, "")(share("secrets/token", ""))
	if left := labelOf(rotated.ID) + labelOf(token.ID); left != "" {
		t.Errorf("a version is still shared with %s", left)
	}
}

// A deployer's new object needs no label if its name leaves no doubt about its stack.
func TestDeployerCreatesWithoutLabel(t *testing.T) {
	t.Parallel()
	sw := startStacks(t)
	for _, kind := range []string{"secrets", "configs", "networks"} {
		create := func(name string) (int, string) {
			rest := `"Data":"eA=="`
			if kind == "networks" {
				rest = `"Driver":"overlay"`
			}
			return sw.ci.do(t, "POST /v1.47/"+kind+"/create", `{"Name":"`+name+`",`+rest+`}`)
		}
		wantAnswer(t, kind, 201, "")(create("shop_new"))
		sw.ci.want(t, "GET /v1.47/"+kind+"/shop_new", 200, `"`+state.LabelStack+`":"shop"`)
		wantAnswer(t, kind, 403, "the name has to begin with shop_")(create("new"))
	}
}
