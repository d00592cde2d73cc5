package compat

import (
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/integration/releasedtest"
	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
)

// The tasks look up a name that is not listed, so no query leaves the node.
const egressFiles = `-- compose.yaml --
version: "3.8"
services:
  web:
    image: ${IMAGE}
    command: [sh, -c, "busybox nc refused.test 80; exec sleep 10000"]
    stop_grace_period: 0s
    x-egress: [a.test]
    deploy:
      labels: {client: "${CLIENT:-}"}
      placement: {constraints: [node.role==worker]}
      update_config: {monitor: 1ms}
-- open.yaml --
services:
  web: {x-egress: !reset null}
-- failing.yaml --
services:
  web:
    pre_start: [{command: [busybox, nc, hook.test, "80"]}]
`

// TestEgressListOutlivesOlderClients also shows refusals from a worker, which need the whole path through the leader.
func TestEgressListOutlivesOlderClients(t *testing.T) {
	skiptest.NotInCI(t)
	clients := map[string]string{}
	for _, r := range releasedtest.Releases() {
		if !feature.Egress.At(r.Level) {
			clients[r.Version] = releases.Program(t, r.Commit) + " --host $MESHSWARM_HOST"
		}
	}
	s := newSwarm(t, lab.Binary(t), txtar.Parse([]byte(egressFiles)))
	want := func(command string, texts ...string) {
		t.Helper()
		r := s.run(t, command+" 2>&1")
		t.Logf("%s\n%s", command, r.Stdout)
		for _, text := range texts {
			if !strings.Contains(r.Stdout, text) {
				t.Errorf("%s does not say %q", command, text)
			}
		}
	}
	const labels = `meshswarm service inspect -f '{{index .Spec.Labels "client"}}:` +
		`{{index .Spec.Labels "meshswarm.egress"}}.' shop_web`
	want("meshswarm deploy --wait shop")
	s.await(t, "meshswarm service explain shop_web | grep refused.test")
	want("meshswarm service explain shop_web", "Egress list: a.test", `- "refused.test"`)
	want("meshswarm service explain -f json shop_web", `"Entry":"refused.test"`, `"Service":"shop_web"`)
	want("meshswarm deploy --wait -c compose.yaml -c failing.yaml shop", "was refused", "hook.test")

	for version, client := range clients {
		want("CLIENT="+version+" "+client+" stack deploy --detach -c compose.yaml shop", "keeps its egress list")
		s.await(t, labels+" | grep -F "+version)
		want(labels, version+":a.test.")
	}

	want("meshswarm deploy --wait shop")
	const tasks = "meshswarm service ps -q -f desired-state=running shop_web"
	want(tasks + " >before")
	want("meshswarm deploy --dry-run -c compose.yaml -c open.yaml shop", "a.test → everything")
	want("meshswarm deploy --wait -c compose.yaml -c open.yaml shop", "removes the egress list")
	want(labels, ":.")
	want("meshswarm service rollback --detach shop_web; "+labels, ":a.test.")
	want(tasks+" | cmp - before && echo same", "same")
	want("meshswarm service update --detach --label-rm meshswarm.egress shop_web; "+labels, ":.")
}
