package deploys

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
	"github.com/meshswarm/meshswarm/raft/state"
)

// release05 is the commit of the last release whose leader cannot keep a large deploy.
const release05 = "d966a9bb"

// TestLargeUpgrade: both commands carry out a large deploy themselves while a node runs 0.5. After the upgrade the
// leader takes over without replacing a task, and the command of 0.5 still works.
func TestLargeUpgrade(t *testing.T) {
	skiptest.NotInCI(t)
	const byCommand = "this command carries out the deploy"
	const lastCommand = "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Args}} large_s11"
	program := releases.Program(t, release05)
	l := lab.NewOf(t, program, lab.EngineHost(t), 2, 1)
	l.TolerateRestarts(t)
	older := *l
	older.Binary = program
	upgrade := func(node string) {
		l.Control(t, "kill", node)
		l.Control(t, "start", node)
		l.NodesAre(t, 1, "node1 Ready Reachable", "node2 Ready ")
	}
	tasks := func() []string {
		const running = "stack ps --format {{.Name}}:{{.ID}} --filter desired-state=running large"
		return slices.Sorted(strings.FieldsSeq(expect(t, l, "", running, 0)))
	}
	// sleep deploys the stack with another command for its last service.
	sleep := func(commands *lab.Lab, seconds string, texts ...string) string {
		t.Helper()
		out := expect(t, commands, "", deployLarge(t, 1, "busybox sleep "+seconds), 0, texts...)
		expect(t, l, "", lastCommand, 0, seconds)
		return out
	}

	sleep(l, "5001", byCommand)
	upgrade("node1")
	sleep(&older, "5002", byCommand)
	sleep(l, "5003", byCommand)
	before := tasks()

	upgrade("node2")
	awaitLevel(t, l)
	out := sleep(l, "5003")
	if now := tasks(); strings.Contains(out, byCommand) || len(now) != 12 || !slices.Equal(now, before) {
		t.Fatalf("an unchanged stack has the tasks %v after %v:\n%s", now, before, out)
	}
	sleep(l, "5004")
	sleep(&older, "5005", byCommand)
	expect(t, &older, "", outcomesOf+"large", 0, "3:succeeded:current", "2:succeeded", "1:succeeded")
	expect(t, &older, "", "stack rollback --quiet large", 0)
	expect(t, l, "", lastCommand, 0, "5004")
	if now := tasks(); !slices.Equal(now[:11], before[:11]) {
		t.Errorf("unchanged services have the tasks %v after %v", now, before)
	}
}

// awaitLevel waits until the swarm has the level of the binary under test.
func awaitLevel(t *testing.T, l *lab.Lab) {
	t.Helper()
	lab.Eventually(t, time.Minute, "the swarm's level", func() error {
		var node struct{ Level int }
		text, err := os.ReadFile(filepath.Join(l.Data(1), "node.json"))
		if err := errors.Join(err, json.Unmarshal(text, &node)); err != nil || node.Level < state.Level {
			return fmt.Errorf("level %d, %w", node.Level, lab.ErrOr(err))
		}
		return nil
	})
}
