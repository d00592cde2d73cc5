package stack

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

func TestSameNoteIsPrintedOnce(t *testing.T) {
	var notes strings.Builder
	f := &follower{stackPlan: &stackPlan{p: &command.Program{Err: &notes}, o: &Options{}}}
	port := state.DeployMessage{Note: true, Text: "sites need port 80"}

	f.print([]state.DeployMessage{port, {Note: true, Text: "another"}, port})
	f.print([]state.DeployMessage{port})

	if got, want := notes.String(), "sites need port 80\nanother\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
}
