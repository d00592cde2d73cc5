package services

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// BenchmarkRecovery measures, with default settings, how long a service of six replicas lacks one after a container or
// a worker is killed. Each iteration has a new service, because repeated crashes would lengthen the restart delay.
func BenchmarkRecovery(b *testing.B) {
	l := lab.New(b, 3, 1)
	l.DetectFailures(b)
	var container, node []float64
	for b.Loop() {
		l.Deploy(b, "--name", "probe", "--replicas", "6", images.Probe)

		victim := l.TaskOn(b, "probe", "node2")
		l.OnEngine(b, "kill", victim)
		container = append(container, secondsUntilReplaced(b, l, victim[strings.LastIndexByte(victim, '.')+1:]))

		l.TaskOn(b, "probe", "node3")
		l.Control(b, "kill", "node3")
		node = append(node, secondsUntilReplaced(b, l, "node3"))

		l.On(b, 1, "service", "rm", "probe")
		l.Control(b, "start", "node3")
		lab.Eventually(b, time.Minute, "node3 is ready, and has no container", func() error {
			out := l.On(b, 1, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
			if left := l.Containers(b, "probe"); !strings.Contains(out, "node3 Ready") || len(left) > 0 {
				return fmt.Errorf("%s%v", out, left)
			}
			return nil
		})
	}
	b.ReportMetric(lab.Median(container), "s/container")
	b.ReportMetric(slices.Max(container), "max-s/container")
	b.ReportMetric(lab.Median(node), "s/node")
	b.ReportMetric(slices.Max(node), "max-s/node")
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
