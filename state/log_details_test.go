package state

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestEffectiveLogDetails(t *testing.T) {
	var podman, docker swarm.NodeDescription
	podman.Engine.Plugins = []swarm.PluginDescription{MissingLogDetails.Entry()}

	for _, c := range []struct {
		node   *swarm.NodeDescription
		driver string
		want   []string
	}{
		{&podman, "json-file", []string{"log option labels", "log option tag"}},
		{&podman, "journald", nil},
		{&docker, "json-file", nil},
	} {
		options := map[string]string{"tag": "web", "labels": "team", "max-size": "1m"}
		spec := swarm.TaskSpec{LogDriver: &swarm.Driver{Name: c.driver, Options: options}}

		got, ignored := EffectiveSpec(spec, c.node)
		if !slices.Equal(ignored, c.want) || len(got.LogDriver.Options) != 3-len(c.want) || len(options) != 3 {
			t.Errorf("%s: ignores %q, and leaves %v of %v; want %q", c.driver, ignored, got.LogDriver, options, c.want)
		}
		for _, option := range ignored {
			if !IsDispensable(option) {
				t.Errorf("%s refuses a service", option)
			}
		}
	}
}
