package services

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// BenchmarkRecovery measures, with default settings, how long a service of six replicas lacks one after a container or
// a worker is killed. The swarm backs off from repeated failures, so use -benchtime 1x, and repeat it with -count.
func BenchmarkRecovery(b *testing.B) {
	l := lab.New(b, 3, 1)
	l.DetectFailures(b)
	l.Deploy(b, "--name", "probe", "--replicas", "6", images.Probe)
	var container, node float64
	for b.Loop() {
		victim := l.TaskOn(b, "probe", "node2")
		l.OnEngine(b, "kill", victim)
		container = secondsUntilReplaced(b, l, victim[strings.LastIndexByte(victim, '.')+1:])

		l.TaskOn(b, "probe", "node3")
		l.Control(b, "kill", "node3")
		node = secondsUntilReplaced(b, l, "node3")
	}
	b.ReportMetric(container, "s/container")
	b.ReportMetric(node, "s/node")
}

// secondsUntilReplaced waits until six tasks run, none of which has gone as its ID or its node.
func secondsUntilReplaced(b *testing.B, l *lab.Lab, gone string) float64 {
	began := time.Now()
	lab.Eventually(b, time.Minute, "six tasks without "+gone, func() error {
		out := l.On(b, 1, "service", "ps", "probe", "--filter", "desired-state=running", "--no-trunc",
			"--format", "{{.ID}} {{.Node}} {{.CurrentState}}")
		if strings.Contains(out, gone) || strings.Count(out, " Running ") != 6 {
			return fmt.Errorf("the tasks are:\n%s", out)
		}
		return nil
	})
	return time.Since(began).Seconds()
}
