package swarmtest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state/egress"
)

// TestDrillStaysInside: a task is confined from its start, and one that no list can confine does not start.
func TestDrillStaysInside(t *testing.T) {
	Run(t, oneManager, func(old *Swarm) {
		mailer := Service("mailer", 1)
		mailer.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		old.Create(mailer)
		loseBackedUpSwarm(old)

		next := startDrill(old)
		app := next.AwaitRunning("app", 1)[0]
		if list := egress.In(app.Task.ServiceLabels).String(); list != egress.None {
			next.Errorf("the drill's task has started with the egress list %q, want an empty one", list)
		}

		next.Throughout(6*time.Minute, "the task in the host's network waits", func() error {
			next.Pass(10 * time.Second)
			if len(next.Containers("mailer")) > 0 {
				return errors.New("it has started")
			}
			return nil
		})
		p := next.AwaitProblem("cannot be confined")
		if p.Severity != health.Info || !strings.Contains(p.Text, "swarm take-over") {
			next.Errorf("status has %+v, want a note that names the command", p)
		}

		next.TakeOver()
		next.AwaitRunning("mailer", 1)
		next.Throughout(time.Minute, "the other task goes on", func() error {
			if !app.Running() {
				return fmt.Errorf("task %s has stopped", app.Task.Task.ID)
			}
			return nil
		})
	})
}
