package deploys

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// update is a service with a site and default settings, and a change of it.
type update struct {
	name, create, change string
	// stopsFirst is set if the old task must have ended before the new one starts.
	stopsFirst bool
	// port is published, and must lose no request either.
	port int
}

const (
	unchecked = " --no-healthcheck"
	slow      = " --env START_DELAY=4s" // longer than a refused request is tried again
	atOnce    = " --stop-signal SIGKILL"
)

var updates = []update{
	{name: "one", create: unchecked + slow, port: 8311},
	{name: "checked", create: slow + " --health-start-period 5m --health-start-interval 200ms"},
	{name: "three", create: unchecked + atOnce + " --replicas 3 --env START_DELAY=1s", port: 8312},
	{name: "three-checked", create: "--replicas 3"},
	{name: "abrupt", create: unchecked + atOnce},
	{name: "port", create: unchecked + slow, port: 8313,
		change: "--env-add PORT=9000 --web-add port.test:9000 --publish-rm 8080 --publish-add 8313:9000"},
	{name: "volume", create: unchecked + slow + atOnce + " --mount src=files,dst=/files", stopsFirst: true,
		change: "--env-add PORT=9000 --web-add volume.test:9000"},
	{name: "unnamed-volume", create: unchecked + " --mount dst=/files", stopsFirst: true},
}

func (u update) run(t *testing.T, l *lab.Lab) {
	if u.stopsFirst {
		patient := *l
		patient.SiteTimeout = time.Minute // the site may hold requests for this long
		l = &patient
	}
	host := u.name + ".test"
	if u.port != 0 {
		u.create += fmt.Sprintf(" --publish %d:8080", u.port)
	}
	expect(t, l, "", fmt.Sprintf("service create --quiet --no-resolve-image --name %s --web %s:8080 --update-monitor "+
		"100ms %s %s", u.name, host, u.create, images.Web), 0)
	underLoad(t, l, host, func() {
		if u.port != 0 {
			lab.AnswerOf(t, fmt.Sprintf("http://%s:%d/name", lab.Addr(1), u.port))
			stop := loadPort(t, u.port)
			defer func() { checkNoneFailed(t, stop()) }()
		}
		expect(t, l, "", "service update --quiet --env-add VERSION=2 "+u.change+" "+u.name, 0)
		lab.Eventually(t, time.Minute, "the old tasks end", func() error {
			out := l.On(t, 1, "service", "ps", "--format", "{{.DesiredState}} {{.CurrentState}}", u.name)
			if strings.Contains(out, "Shutdown Running") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	})
	tasks, err := lab.Connect(t, l.Socket(1)).TaskList(t.Context(),
		swarm.TaskListOptions{Filters: filters.NewArgs(filters.Arg("service", u.name))})
	if err != nil {
		t.Fatal(err)
	}
	at := map[swarm.TaskState]time.Time{}
	for _, task := range tasks {
		if task.Slot == 1 {
			at[task.Status.State] = task.Status.Timestamp
		}
	}
	if len(at) != 2 || at[swarm.TaskStateShutdown].Before(at[swarm.TaskStateRunning]) != u.stopsFirst {
		t.Errorf("the tasks have reached their states at %v", at)
	}
}

// testNeverListens: a version that listens elsewhere fails its update, and the old one goes on.
func testNeverListens(t *testing.T, l *lab.Lab) {
	expect(t, l, "", "service create --quiet --no-resolve-image --name deaf --web deaf.test:8080 "+
		"--update-monitor 100ms --update-failure-action rollback --no-healthcheck "+images.Web, 0)
	underLoad(t, l, "deaf.test", func() {
		expect(t, l, "", "service update --quiet --label-add meshswarm.update.timeout=10s --env-add PORT=9000 deaf", 1,
			"update rolled back", "it does not listen on port 8080, but on 9000")
	})

	lab.ExpectProblem(t, health.CodeUpdate, "deaf")
	lab.ExpectProblem(t, health.CodeTaskFailed, "deaf")
}
