package apiserver

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/state"
)

// TestUnknownFields: a field of a newer API is refused, and those that Docker ignores are ignored. MaximumIOps is from
// the example in Docker's API reference.
func TestUnknownFields(t *testing.T) {
	s, _ := start(t, Config{Node: managerNode(newFakeCluster(t)), Engine: startEngine(t, docker29("1.44", nil))})
	for _, tt := range []struct{ path, body, want string }{
		{"/services/create", `{"Name":"a","TaskTemplate":{"ContainerSpec":{"Image":"i","Mine":1}}}`, `"ID"`},
		{"/networks/create", `{"Name":"n","Driver":"overlay","IPAM":{"Pool":"p"}}`, `"Id"`},
		{"/v1.51/containers/create", `{"HostConfig":{"MaximumIOps":0,"Umask":null}}`, `"asked"`},
		{"/v1.51/containers/create", `{"HostConfig":{"Memory":1,"umask":0}}`, `HostConfig.Umask\" is not supported`},
	} {
		if code, _, text := raw(t, s.cfg.Socket, http.MethodPost, tt.path, tt.body); !strings.Contains(text, tt.want) {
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

// FuzzNewerFields: what is left of a spec has no swap fields.
func FuzzNewerFields(f *testing.F) {
	f.Add([]byte(`{"Labels":null,"TaskTemplate":{"Resources":{"SwapBytes":0,"MemorySwappiness":-1}}}`))
	f.Add([]byte(`{"TaskTemplate":{"Resources":{"SwapBytes":1}},"tasktemplate":null}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		body, err := swapAsLabels(body)
		if err != nil {
			return
		}
		if again, err := swapAsLabels(body); err != nil || string(again) != string(body) {
			t.Errorf("%s becomes %s, %v", body, again, err)
		}
	})
}
