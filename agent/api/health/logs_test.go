package health

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api"
)

func TestLogsNotKept(t *testing.T) {
	for cause, want := range map[string]string{
		"":                  "",
		api.LogsDiskFull:    "free some space | meshswarm doctor n1",
		api.LogsWriteFailed: "lost with their tasks | meshswarm node logs n1",
	} {
		stats := api.Stats{Nodes: []api.NodeStats{{ID: "n1", LogsNotKept: cause}}}
		got := strings.Join(lines(problemsOf(nil, nil, nil, stats, now)), "\n")
		if !strings.HasSuffix(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: %s", cause, got)
		}
	}
}
