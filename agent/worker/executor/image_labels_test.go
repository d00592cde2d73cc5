package executor

import (
	"fmt"
	"maps"
	"net/http"
	"testing"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/state"
)

func TestImageCannotDisguiseTask(t *testing.T) {
	api := podmanAPI(t, map[string]http.HandlerFunc{
		"GET images/": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"Config":{"Labels":{%q:"x",%q:"run",%q:"other",%q:"999","version":"1"}}}`,
				state.LabelSandbox, state.LabelHook, state.LabelTask, state.LabelOwner)
		},
	})
	c := assemble(Config{Client: api}).controller(state.AssignedTask{})
	c.engine.setInfo(&Engine{})
	c.image.name = "app"

	cfg := &container.Config{Labels: map[string]string{state.LabelTask: "t"}}
	create := func() (container.CreateResponse, error) { return container.CreateResponse{}, nil }
	if _, err := c.createAdapted(t.Context(), cfg, &container.HostConfig{}, Engine{}, create); err != nil {
		t.Fatal(err)
	}

	want := map[string]string{state.LabelTask: "t", state.LabelSandbox: "", state.LabelHook: ""}
	if !maps.Equal(cfg.Labels, want) {
		t.Errorf("the container's labels are %v, want %v", cfg.Labels, want)
	}
}
