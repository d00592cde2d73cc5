package apiserver

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// withImage returns the spec of a service in a stack.
func withImage(stack, name, image string) swarm.ServiceSpec {
	return spec(stack+"_"+name, func(s *swarm.ServiceSpec) {
		s.Labels = map[string]string{state.LabelStack: stack}
		s.TaskTemplate.ContainerSpec.Image = image
	})
}

func (s imageSwarm) adminCreates(t *testing.T, spec swarm.ServiceSpec, login string) {
	t.Helper()
	admin, err := client.NewClientWithOpts(client.WithHost("unix://"+s.socket), client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	options := swarm.ServiceCreateOptions{EncodedRegistryAuth: login}
	if _, err := admin.ServiceCreate(t.Context(), spec, options); err != nil {
		t.Fatal(err)
	}
}

// send returns "" if the deployer's request succeeds, and otherwise the answer.
func (s imageSwarm) send(t *testing.T, request string, body any, login string) string {
	t.Helper()
	data, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	headers := []string{"Content-Type: application/json"}
	if login != "" {
		headers = append(headers, registry.AuthHeader+": "+login)
	}
	code, answer := s.ci.do(t, request, string(data), headers...)
	if code/100 == 2 {
		return ""
	}
	return fmt.Sprint(code, " ", answer)
}

func deployWithLogin(spec swarm.ServiceSpec, login string) api.DeployRequest {
	return api.DeployRequest{
		Services: []state.DeployedService{{Spec: spec}}, Listed: []state.ListedService{{Name: spec.Name, Login: login}},
	}
}

// Each request is for a new stack, because an image that a stack has is always allowed.
func TestDeployerNamesImages(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	s.adminCreates(t, withImage("blog", "web", "reg.example/private:1"), authHeader("right"))
	ways := map[string]func(stack, image, login string) string{
		"service": func(stack, image, login string) string {
			return s.send(t, "POST /services/create", withImage(stack, "web", image), login)
		},
		"hook": func(stack, image, login string) string {
			spec := withImage(stack, "web", "shared.meshswarm.alt/base.alt:1")
			spec.Labels[state.LabelPreStart] = fmt.Sprintf(`[{"image":%q}]`, image)
			return s.send(t, "POST /services/create", spec, login)
		},
		"deploy": func(stack, image, login string) string {
			request := deployWithLogin(withImage(stack, "web", image), login)
			return s.send(t, "POST "+api.RouteSubmitDeploy.For(stack).Path, request, "")
		},
	}
	stacks := 0
	for _, c := range []struct {
		image, login string
		allowed      bool
	}{
		{image: "meshswarm.alt/STACK/web.alt:1", allowed: true},
		{image: "shared.meshswarm.alt/base.alt:1", allowed: true},
		{image: "base:1@" + idOf("4"), allowed: true},
		{image: "reg.example/public:1@" + idOf("6"), allowed: true},
		{image: "reg.example/private:1@" + idOf("5"), login: authHeader("right"), allowed: true},
		{image: "reg.example/private:1@" + idOf("5"), login: authHeader("wrong")},
		{image: "reg.example/private:1@" + idOf("5")},
		{image: "reg.example/private:1"},
		{image: "reg.example/public:1"},
		{image: "reg.example/public:1@" + idOf("3")},
		{image: "shop/web:1"},
		{image: "shop/web:1@" + idOf("3")},
		{image: "base:1@" + idOf("3")},
		{image: "shared.meshswarm.alt/base.alt:1@" + idOf("3")},
		{image: "meshswarm.alt/STACK/web.alt:1@" + idOf("2")},
		{image: "meshswarm.alt/STACK_eu/web.alt:1"},
		{image: "meshswarm.alt/shop/web.alt:1"},
		{image: "meshswarm.alt/STACK/postgres:15"},
		{image: "meshswarm/sandbox:1@" + idOf("6")},
		{image: "reg.example/public/meshswarm/copy:1@" + idOf("6")},
		{image: idOf("3")},
		{image: strings.Repeat("3", 64)},
		{image: "3333"},
	} {
		for way, send := range ways {
			stacks++
			stack := fmt.Sprint("preview-", stacks)
			refusal := send(stack, strings.ReplaceAll(c.image, "STACK", stack), c.login)
			if c.allowed != (refusal == "") || (!c.allowed && !strings.Contains(refusal, ": the image ")) {
				t.Errorf("%s in a %s: %q", c.image, way, refusal)
			}
		}
	}
}

func TestDeployerKeepsWhatAdminsGave(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	s.adminCreates(t, withImage("shop", "built", "shop/web:1"), "")
	s.adminCreates(t, withImage("shop", "private", "reg.example/private:old"), authHeader("right"))
	for i, image := range []string{"shop/web:1", "reg.example/private:new@" + idOf("5")} {
		name := fmt.Sprint("new", i)
		if refusal := s.send(t, "POST /services/create", withImage("shop", name, image), ""); refusal != "" {
			t.Errorf("%s: %s", image, refusal)
		}
		if s.send(t, "POST /services/create", withImage("preview-1", name, image), "") == "" {
			t.Errorf("another stack has got %s", image)
		}
	}
}

func TestDeployerNamesFiles(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	secrets := 0
	for image, allowed := range map[string]bool{
		"meshswarm.alt/shop/web.alt:1@" + idOf("1"):    true,
		"meshswarm.alt/shop/web.alt:1@" + idOf("2"):    false,
		"meshswarm.alt/shop_eu/web.alt:1@" + idOf("2"): false,
		"meshswarm/files:1@" + idOf("3"):               false,
		idOf("3"):                                      false,
	} {
		for _, labelled := range []bool{false, true} {
			secrets++
			spec := swarm.SecretSpec{Data: fmt.Appendf(nil, `{"image":%q}`, image)}
			spec.Name, spec.Labels = fmt.Sprint("shop_files", secrets), map[string]string{state.LabelStack: "shop"}
			if labelled {
				spec.Labels[projectfiles.LabelImage], spec.Data = image, []byte("x")
			}
			if refusal := s.send(t, "POST /secrets/create", spec, ""); allowed != (refusal == "") {
				t.Errorf("%s, labelled %t: %q", image, labelled, refusal)
			}
		}
	}
}

func TestDeployerKeepsLoginsInTheirRegistry(t *testing.T) {
	t.Parallel()
	s := newImageSwarm(t)
	s.adminCreates(t, withImage("shop", "web", "reg.example/private:1"), authHeader("right"))
	update := func(own, image, options, login string) string {
		version := s.cluster.store.View().ServiceByName("shop_web").Version.Index
		request := fmt.Sprintf("POST %s/services/shop_web/update?version=%d%s", own, version, options)
		return s.send(t, request, withImage("shop", "web", image), login)
	}
	elsewhere := "other.example/web:1@" + idOf("7")
	refused := func(what, refusal string) {
		t.Helper()
		if !strings.Contains(refusal, "stored login") {
			t.Errorf("%s: %q", what, refusal)
		}
	}
	refused("an update", update("", elsewhere, "", ""))
	refused("an update that the manager resolves", update("/v1.29", "other.example/web:1", "", ""))
	request := deployWithLogin(withImage("shop", "web", elsewhere), "")
	refused("a deploy", s.send(t, "POST "+api.RouteSubmitDeploy.For("shop").Path, request, ""))
	if got := s.changed(); got != "" {
		t.Errorf("the other registry has got a %s", got)
	}
	if refusal := update("", elsewhere, "", authHeader("own")); refusal != "" {
		t.Fatalf("with the deployer's own login: %s", refusal)
	}
	refused("the previous login", update("", elsewhere, "&registryAuthFrom=previous-spec", ""))
	if refusal := update("", elsewhere, "&rollback=previous", ""); refusal != "" {
		t.Errorf("a rollback: %s", refusal)
	}
}
