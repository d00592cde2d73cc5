package guards

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestUpgradeKeepsTraffic upgrades the shop from the last release while it has traffic of each kind, none of which
// fails. What was closed stays closed.
func TestUpgradeKeepsTraffic(t *testing.T) {
	skiptest.NotInCI(t)
	s := newShop(t, lab.InstallCopy(t, releases.Last(t)))
	s.appendAfter("crm.test/hooks:8080", ",public")
	s.open()
	s.followAdvice("reports", "5432")
	s.followAdvice("prometheus", "9100")
	s.deploy()

	tasks := s.tasks()
	stop := s.startTraffic()
	t.Log(s.On(1, "upgrade", "--timeout", "3m", "--to", lab.Binary(t)))
	s.deploy()
	stop()

	if now := s.tasks(); now != tasks {
		t.Errorf("the tasks before the upgrade:\n%s\nafter it:\n%s", tasks, now)
	}
	s.wantClosedToVisitors()
	s.awaitNoProblem(ownMachine, "crm.test", "prometheus.internal")

	// This service does not name the machine.
	s.await("the machine's refusal of shop_db", func() error {
		out, err := s.try("exec", "shop_db", "psql", "--host", lab.MachineAddr(2), "--command", "select 1")
		if !strings.Contains(out, "Connection refused") {
			return fmt.Errorf("%s: %w", out, lab.ErrOr(err))
		}
		return nil
	})
}

// tasks lists the tasks of the project, including those that have ended.
func (s *shop) tasks() string {
	s.T.Helper()
	return s.On(1, "stack", "ps", "--format", "{{.Name}} {{.ID}} {{.DesiredState}}", "shop")
}

// startTraffic sends requests of each kind, and watches those that tasks send. stop checks that none has failed.
func (s *shop) startTraffic() (stop func()) {
	s.T.Helper()
	all := s.honestRequests()
	s.awaitAll(all)

	s.awaitScrapes(up)
	began := time.Now()
	before := map[string]results{}
	for _, service := range []string{"shop_reports", "shop_newsletter"} {
		before[service] = s.awaitSuccess(service)
	}
	stopRequests := repeat(s.T, all)

	return func() {
		s.T.Helper()
		for service, then := range before {
			now := s.awaitSuccess(service)
			s.T.Logf("%s: %d successes", service, now.ok-then.ok)
			if now.failed != then.failed {
				_, log := s.resultsOf(service)
				s.T.Errorf("%s has failed %d times:\n%s", service, now.failed-then.failed,
					strings.ReplaceAll(log, "ok\n", ""))
			}
		}

		s.awaitScrapes(up)
		worst, err := s.query(fmt.Sprintf("min_over_time(up[%dms])", time.Since(began).Milliseconds()))
		if err != nil || worst[ownExporter] != up || worst[otherExporter] != up {
			s.T.Errorf("the lowest value of up: %v, %v; want 1 for both machines", worst, err)
		}

		stopRequests()
	}
}

// repeat sends each request twice a second until stop is called. Each failure fails the test.
func repeat(t testing.TB, all requests) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	var sent atomic.Int64
	t.Cleanup(senders.Wait)

	for name, send := range all {
		senders.Go(func() {
			for tick := time.Tick(500 * time.Millisecond); ctx.Err() == nil; <-tick {
				sent.Add(1)
				if err := send(); err != nil {
					t.Errorf("%s at %s: %v", name, time.Now().Format(time.StampMilli), err)
				}
			}
		})
	}

	return func() {
		cancel()
		senders.Wait()
		t.Logf("%d requests of %d kinds", sent.Load(), len(all))
	}
}
