package health

import (
	"strings"
	"testing"

	ownapi "github.com/meshswarm/meshswarm/agent/api"
)

func TestLogsNotKept(t *testing.T) {
	for cause, want := range map[string]string{
		"":                     "",
		ownapi.LogsDiskFull:    "free some space | meshswarm doctor n1",
		ownapi.LogsWriteFailed: "lost with their tasks | meshswarm node logs n1",
	} {
		stats := ownapi.Stats{Nodes: []ownapi.NodeStats{{ID: "n1", LogsNotKept: cause}}}
		got := strings.Join(lines(problemsOf(nil, nil, nil, stats, now)), "\n")
		if !strings.HasSuffix(got, want) || (got == "") != (want == "") {
			t.Errorf("%q: %s", cause, got)
		}
	}
}
