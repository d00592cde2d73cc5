package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/raft/state"
)

func TestUnknownFields(t *testing.T) {
	s, _ := start(t, Config{Node: managerNode(newFakeCluster(t))})
	for name := range bodyTypes {
		if !slices.ContainsFunc(s.routes, func(r route) bool { return r.method+" "+r.path == name }) {
			t.Errorf("there is no route %s", name)
		}
	}
	service := func(name, top, container string) string {
		return `{` + top + `"Name":"` + name + `","TaskTemplate":{"ContainerSpec":{` + container + `"Image":"i"}}}`
	}
	for _, tt := range []struct{ path, body, refused string }{
		{"/services/create", service("a", "", `"Umask":0,`), "TaskTemplate.ContainerSpec.Umask"},
		{"/v1.41/services/create", service("a", "", `"Mounts":[{"Idmap":true}],`),
			"TaskTemplate.ContainerSpec.Mounts.Idmap"},
		{"/services/create", service("a", `"version":3,"Id":"x",`, `"A":null,"B":[ ],"C":"","D":false,"E":{},`), ""},
		{"/services/create", service("b", "", `"labels":{"Umask":"1"},"HEALTHCHECK":{"Test":["NONE"]},`), ""},
		{"/networks/create", `{"Name":"n","Driver":"overlay","IPAM":{"Pool":"p"}}`, "IPAM.Pool"},
		{"/secrets/create", `{"Name":"s","Data":"YQ==","Templating":{"Strict":true}}`, "Templating.Strict"},
		{"/swarm/update?version=1", `{"Raft":{"Quorum":1}}`, "Raft.Quorum"},
		{"/containers/create", `{"Image":"i","HostConfig":{"Memory":1,"Umask":0}}`, "HostConfig.Umask"},
		{"/containers/create", `{"NetworkingConfig":{"EndpointsConfig":{"n":{"Mtu":1}}}}`,
			"NetworkingConfig.EndpointsConfig.n.Mtu"},
	} {
		code, _, text := raw(t, s.cfg.Socket, http.MethodPost, tt.path, tt.body)
		if tt.refused == "" && code != http.StatusCreated ||
			tt.refused != "" && (code != http.StatusBadRequest || !strings.Contains(text, `\"`+tt.refused+`\"`)) {
			t.Errorf("%s %s: %d %s", tt.path, tt.body, code, text)
		}
	}
}

func TestSwapFields(t *testing.T) {
	fc := newFakeCluster(t)
	s, c := start(t, Config{Node: managerNode(fc)})
	const limit = `"Limits":{"MemoryBytes":100000000},`
	post := func(path, resources, want string) {
		t.Helper()
		_, _, text := raw(t, s.cfg.Socket, http.MethodPost, path, `{"Name":"db","Labels":{"a":"b","`+
			state.LabelSwappiness+`":"9"},"TaskTemplate":{"ContainerSpec":{"Image":"i"},"Resources":{`+resources+`}}}`)
		if !strings.Contains(text, want) {
			t.Fatalf("%s: %s, want %s", resources, text, want)
		}
	}
	has := func(revision uint64, want map[string]string) {
		t.Helper()
		got := inspect(t, c, "db")
		r := fc.store.View().Revision(got.ID, revision)
		if diff := cmp.Diff(want, r.Spec.ContainerSpec.Labels); diff != "" || got.Spec.Labels["a"] != "b" {
			t.Errorf("the service has %v; its tasks (-want +got):\n%s", got.Spec.Labels, diff)
		}
	}
	setLevel(t, fc, 3)
	post("/services/create", limit+`"SwapBytes":0`, "needs meshswarm 0.4")
	setLevel(t, fc, 4)
	post("/services/create", `"SwapBytes":0`, "needs a memory limit")
	post("/services/create", limit+`"SwapBytes":-2`, "must be a size")
	post("/services/create", limit+`"SwapBytes":"x"`, "invalid JSON")
	post("/services/create", `"MemorySwappiness":101`, "from 0 to 100")
	for _, n := range fc.store.View().Nodes() {
		n = n.Clone()
		n.Description.Engine.Plugins = append(n.Description.Engine.Plugins, state.NoLimit(state.LimitSwappiness))
		fc.change(t, n)
	}
	post("/services/create", limit+`"SwapBytes":0,"MemorySwappiness":0`, "db runs without its swappiness: remove")
	has(1, map[string]string{state.LabelSwap: "0", state.LabelSwappiness: "0"})
	post(fmt.Sprint("/v1.51/services/db/update?version=", inspect(t, c, "db").Version.Index),
		limit+`"swapbytes":-1,"MemorySwappiness":-1`, `"Warnings":null`)
	has(2, map[string]string{state.LabelSwap: "-1"})
}

// FuzzNewerFields: what is left of a spec has no swap fields, and no field that encoding/json knows is refused.
func FuzzNewerFields(f *testing.F) {
	f.Add([]byte(`{"Labels":null,"TaskTemplate":{"Resources":{"SwapBytes":0,"MemorySwappiness":-1}}}`))
	f.Add([]byte(`{"TaskTemplate":{"Resources":{"SwapBytes":1}},"tasktemplate":null}`))
	f.Add([]byte(`{"TaskTemplate":{"ContainerSpec":{"Mounts":[{"X":1},null],"Ulimits":[{"Name":"a"}]}}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		body, err := swapAsLabels(body)
		if err != nil {
			return
		}
		if again, err := swapAsLabels(body); err != nil || string(again) != string(body) {
			t.Errorf("%s becomes %s, %v", body, again, err)
		}
		unknown := unknownFields(body, reflect.TypeFor[swarm.ServiceSpec](), "")
		strict := json.NewDecoder(strings.NewReader(string(body)))
		if strict.DisallowUnknownFields(); strict.Decode(&swarm.ServiceSpec{}) == nil && len(unknown) > 0 {
			t.Errorf("%s: %q are known", body, unknown)
		}
	})
}
