package apiserver

import (
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestDefaultLogDriverNeedsANode(t *testing.T) {
	fc, c := startManager(t)
	offer := func(node string, drivers ...string) {
		n := fc.store.View().Node(node).Clone()
		n.Description.Engine.EngineVersion, n.Description.Engine.Plugins = "20.10", nil
		for _, name := range drivers {
			n.Description.Engine.Plugins = append(n.Description.Engine.Plugins,
				swarm.PluginDescription{Type: "Log", Name: name})
		}
		fc.change(t, n)
	}
	choose := func(driver, refusal string) {
		t.Helper()
		now, err := c.SwarmInspect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		now.Spec.TaskDefaults.LogDriver = &swarm.Driver{Name: driver}
		err = c.SwarmUpdate(t.Context(), now.Version, now.Spec, swarm.UpdateFlags{})
		if (err != nil) != (refusal != "") || (err != nil && !strings.Contains(err.Error(), refusal)) {
			t.Errorf("%q: %v, want %q", driver, err, refusal)
		}
	}
	offer(testNode, "local", "json-file")
	offer(testWorker, "json-file", "loki:latest")
	choose("syslog", "no node has the log driver syslog, so no new task could start: choose one of json-file, "+
		"local, loki")
	choose("none", "")
	choose("loki", "")
	offer(testWorker, "json-file")
	choose("loki", "") // unchanged
	choose("", "")
	choose("loki", "no node has")
	offer(testWorker) // an old engine
	choose("syslog", "")
}
