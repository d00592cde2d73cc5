package sleep

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// hoarder is a stack whose task keeps so many MiB in memory.
const hoarder = `
services:
  app:
    image: meshswarm-example/shell:1
    restart: "no"
    stop_signal: SIGKILL
    tmpfs: ["/hoard:size=1g"]
    command: [sh, -c, "head -c %dm /dev/zero >/hoard/file && exec sleep inf"]
    deploy: {update_config: {monitor: 1ms}}
`

// When a growing database fills the machine, a small stack that can sleep is killed, and the database is not.
func TestSleepersAreKilledFirst(t *testing.T) {
	skiptest.NotInCI(t)
	small := lab.NewSmallMachine(t, 640<<20, 200)
	m := lab.NewMachinesWithEngines(t, 1)
	m.Nodes[0].Wrapper = small.Wrapper()
	m.Swarm(1)
	builder := images.Builder{Dir: "bin/images", Out: t.Output()}
	check(t, builder.Ensure(t.Context(), m.Nodes[0].API, images.Shell))

	for stack, file := range map[string]string{
		"db":      fmt.Sprintf(hoarder, 250),
		"preview": "x-sleep: 1h" + fmt.Sprintf(hoarder, 60),
	} {
		m.On(1, "deploy", "--resolve-image", "never", "--compose-file", composeFile(t, file), stack)
	}

	tasks := func(stack string) string {
		return m.On(1, "stack", "ps", "--no-trunc", "--format", "{{.CurrentState}} {{.Error}}", stack)
	}
	lab.Eventually(t, patience, "the end of the preview", func() error {
		if got := tasks("preview"); !strings.Contains(got, "out of memory: the machine had only") {
			m.On(1, "exec", "db_app", "sh", "-c", "head -c 4m /dev/zero >>/hoard/more")
			return errors.New(got)
		}
		return nil
	})

	if got := tasks("db"); !strings.HasPrefix(got, "Running") {
		t.Errorf("the database's task is %q, want that it still runs", got)
	}
	if kills := small.Usage().Kills; kills > 0 {
		t.Errorf("the kernel has killed %v processes, want that the engine acts first", kills)
	}
	m.On(1, "stack", "rm", "db", "preview")
}
