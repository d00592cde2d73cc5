package stats

import (
	"regexp"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// TestReleasedMetrics: the swarm has all metrics of a released version, with their types and labels.
func TestReleasedMetrics(t *testing.T) {
	text, today := workingMetrics(t), map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^# TYPE (\w+) (\w+)$`).FindAllStringSubmatch(text, -1) {
		today[m[1]] = m[2]
	}
	for _, series := range regexp.MustCompile(`(?m)^(\w+)\{(.*)\} `).FindAllStringSubmatch(text, -1) {
		for _, label := range regexp.MustCompile(`(\w+)="(?:\\.|[^"\\])*"`).FindAllStringSubmatch(series[2], -1) {
			today[series[1]+"{"+label[1]+"}"] = ""
		}
	}
	releasedtest.Check(t, "metrics", today, nil)
}
