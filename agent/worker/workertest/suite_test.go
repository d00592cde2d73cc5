package workertest_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/workertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestEngine(t *testing.T) {
	e := workertest.NewEngine()
	workertest.Suite(t, workertest.Subject{
		New:         func(*testing.T) worker.Executor { return e.Executor() },
		KillSandbox: func(_ *testing.T, id string) { e.KillSandbox(id) },
		Sicken:      func(_ *testing.T, id string) { e.Sicken(id) },
		SetAway:     e.SetAway,
	})
}
