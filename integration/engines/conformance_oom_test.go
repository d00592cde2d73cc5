package engines

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/state"
)

// hasOOMScore checks the score that the machine's kernel has for a task, and that its sandbox is between the task and
// the node. In the built-in engine, the sandbox is in the task's shim.
func hasOOMScore(want int) func(*testing.T, *project) {
	return func(t *testing.T, p *project) {
		engine := lab.Connect(t, lab.EngineHost(t))
		task, err := engine.ContainerInspect(t.Context(), p.container(t))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := oomScoreOf(task.State.Pid); err != nil || got != want {
			t.Errorf("the task's score is %d (%v), want %d", got, err, want)
		}

		name := "meshswarm-sandbox-" + task.Config.Labels[state.LabelTask]
		lab.Eventually(t, sandboxPatience, "the sandbox's score", func() error {
			sandbox, err := engine.ContainerInspect(t.Context(), name)
			if err != nil {
				return err
			}

			got, err := oomScoreOf(sandbox.State.Pid)
			if node := int(oomscore.Own()); err == nil && (got <= node || got >= want) {
				return fmt.Errorf("it is %d, want it between %d and %d", got, node, want)
			}
			return err
		})
	}
}

// sandboxPatience is how long a task's shim may need to take its sandbox over.
const sandboxPatience = 30 * time.Second

func oomScoreOf(pid int) (int, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}
