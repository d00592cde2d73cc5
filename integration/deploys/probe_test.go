package deploys

import (
	"fmt"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// brokenVersion listens, but does not work. timeout is its update's, and cause is part of the update's failure.
type brokenVersion struct{ how, timeout, cause string }

var brokenVersions = []brokenVersion{
	{"error", "10s", "it does not answer GET broken-error.test/ on port 8080: 500 Internal Server Error"},
	{"hang", "10s", "it does not answer GET broken-hang.test/ on port 8080: no response"},
	{"crash", "10m", "failure or early termination of task"},
}

// createProbed creates a service with the site NAME.test, whose failed updates are rolled back.
func createProbed(t *testing.T, l *lab.Lab, name string) (host string) {
	t.Helper()
	expect(t, l, "", fmt.Sprintf("service create --quiet --no-resolve-image --name %s --web %[1]s.test:8080 "+
		"--update-monitor 100ms --rollback-monitor 100ms --update-failure-action rollback --no-healthcheck "+
		"--env REDIS= %s", name, images.Web), 0)
	return name + ".test"
}

// run checks that the version fails its update, and gets no request of a client.
func (b brokenVersion) run(t *testing.T, l *lab.Lab) {
	name := "broken-" + b.how
	lab.ExpectProblem(t, health.CodeUpdate, name)
	lab.ExpectProblem(t, health.CodeTaskFailed, name)

	underLoad(t, l, createProbed(t, l, name), func() {
		t.Log(expect(t, l, "", fmt.Sprintf("service update --quiet --label-add meshswarm.update.timeout=%s --env-add "+
			"BROKEN=%s %s", b.timeout, b.how, name), 1, "update rolled back", b.cause))
	})
}

// testPortOnly: a site does not move to a port on which its tasks do not answer, but leaves such a port.
func testPortOnly(t *testing.T, l *lab.Lab) {
	underLoad(t, l, createProbed(t, l, "moved"), func() {
		t.Log(expect(t, l, "", "service update --quiet --label-add meshswarm.update.timeout=3s --web-add "+
			"moved.test:9000 moved", 1, "update rolled back due to a site's new port", "does not listen on port 9000"))
	})
	const update = "service update --quiet --label-add meshswarm.update.probe="
	expect(t, l, "", update+"false --detach --web-add moved.test:9000 moved", 0)
	expect(t, l, "", update+"true --web-add moved.test:8080 moved", 0)
	l.LoadSite(t, 0, "moved.test", "/name")() // it waits until the site answers at every node
}
