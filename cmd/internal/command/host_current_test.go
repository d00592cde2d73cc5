package command

import (
	"strings"
	"testing"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/context/store"

	"github.com/meshswarm/meshswarm/agent/manager/access"
)

func TestSwarmIsAnnouncedOnlyAmongSeveral(t *testing.T) {
	before := config.Dir()
	config.SetDir(t.TempDir())
	t.Cleanup(func() { config.SetDir(before) })
	t.Setenv(HostEnv, "")
	t.Setenv(ContextEnv, "")

	for _, c := range []struct{ added, host, want string }{
		{added: "node1", host: "ssh://ada@node1"},
		{added: "desktop-linux", host: "unix:///desktop/docker.sock"},
		{added: "staging", host: "ssh://ada@staging", want: "swarm: node1\n"},
	} {
		endpoints := map[string]any{access.DockerEndpoint: access.ContextEndpoint{Host: c.host}}
		if err := ContextStore().CreateOrUpdate(store.Metadata{Name: c.added, Endpoints: endpoints}); err != nil {
			t.Fatal(err)
		}

		var got strings.Builder
		p := &Program{Err: &got, current: currentSwarm{name: "node1", read: true, changes: true}}
		p.AnnounceSwarm()
		if got.String() != c.want {
			t.Errorf("after adding the context %s: got %q, want %q", c.added, got.String(), c.want)
		}
	}
}
