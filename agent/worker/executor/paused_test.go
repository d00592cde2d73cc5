package executor

import (
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestPauseIsNoFailedCheck(t *testing.T) {
	for _, c := range []struct {
		status          string
		streak, retries int
		fails, again    bool
	}{
		{container.Healthy, 2, 0, false, false},
		{container.Unhealthy, 0, 1, false, true},
		{container.Unhealthy, 2, 0, false, true},
		{container.Unhealthy, 3, 0, true, true},
		{container.Unhealthy, 1, 1, true, true},
	} {
		found := &container.InspectResponse{
			ContainerJSONBase: &container.ContainerJSONBase{
				State: &container.State{Health: &container.Health{Status: c.status, FailingStreak: c.streak}},
			},
			Config: &container.Config{Healthcheck: &container.HealthConfig{Retries: c.retries}},
		}
		fails := failsChecks(found)
		again := recheck(found) != nil
		if fails != c.fails || again != c.again {
			t.Errorf("%+v: fails %v, is checked again %v", c, fails, again)
		}
	}
}
