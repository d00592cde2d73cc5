package traffic

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/load"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestUpdateLosesNothing is the promise about updates. Requests over new and persistent connections go through the VIP
// and the published port of every node, and as many to the service's site, while the image changes and the service is
// scaled. None fails, neither with a server that shuts down gracefully, nor with one that ends at once.
//
//test:tags alone
func TestUpdateLosesNothing(t *testing.T) {
	l := lab.New(t, 3, 1)
	const next = "meshswarm-test/web:next"
	l.OnEngine(t, "tag", images.Web, next)
	defer l.OnEngine(t, "rmi", next)
	l.On(t, 1, "network", "create", "app")
	l.UseWebPorts(t)
	l.Deploy(t, lab.Unwatched, "--name", "client", "--network", "app", images.Probe)
	for name, flags := range map[string][]string{
		"graceful": {"--stop-signal=SIGTERM"},
		"at-once":  {"--stop-signal=SIGKILL"},
		"stack":    {"--stop-signal=SIGKILL", "--cap-add=NET_ADMIN"}, // the site gets no kernel sockets
	} {
		t.Run(name, func(t *testing.T) {
			if name != "at-once" {
				skiptest.NotInCI(t)
			}
			if name == "graceful" { // the easier case
				skiptest.Long(t)
			}
			l.Deploy(t, append(flags, lab.Unwatched, "--name", "web", "--replicas", "2", "--network", "app",
				"--publish", "8301:8080", "--env", "REDIS=", "--web", "web.test:8080", "--update-delay", "0s",
				images.Web)...)
			stopSite := l.LoadSite(t, lab.Offered(), "web.test", "/name")
			stop := l.LoadService(t, "web", 8080, 8301)
			for _, change := range [][]string{
				{"update", "--image", next, "--update-order", "start-first", "web"},
				{"update", "--image", images.Web, "--update-order", "stop-first", "web"},
				{"scale", "web=5"},
				{"scale", "web=2"},
			} {
				began := time.Now()
				l.On(t, 1, append([]string{"service"}, change...)...)
				t.Logf("%s: service %s took %v", began.Format("15:04:05.000"), strings.Join(change, " "),
					time.Since(began).Round(time.Millisecond))
			}
			for _, r := range []load.Report{stop(), stopSite()} {
				t.Log(r)
				if r.Failed > 0 {
					t.Errorf("%d of %d requests failed:\n%s", r.Failed, r.Sent, strings.Join(r.Errors, "\n"))
				}
				if least := 5 * lab.Offered(); r.Sent < least { // a few could miss all the moments that matter
					t.Errorf("only %d requests were sent during the changes, want at least %d", r.Sent, least)
				}
			}
			id := strings.TrimSpace(l.On(t, 1, "service", "inspect", "--format", "{{.ID}}", "web"))
			l.On(t, 1, "service", "rm", "web")
			lab.Eventually(t, time.Minute, "removal of web", func() error {
				out := l.OnEngine(t, "ps", "--quiet", "--filter", "label=com.docker.swarm.service.id="+id)
				if out != "" {
					return fmt.Errorf("containers are left: %s", out)
				}
				return nil
			})
		})
	}
}
