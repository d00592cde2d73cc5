package projects

import (
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

func TestMain(m *testing.M) { lab.Main(m) }

// TestProjects is one test for both platforms, because CI has no Compose, and allows no test that is always skipped.
func TestProjects(t *testing.T) {
	if program := os.Getenv("MESHSWARM_TEST_COMPOSE"); program != "" {
		withCompose(t, program).run(t)
	} else {
		onSwarm(t).run(t)
	}
}
