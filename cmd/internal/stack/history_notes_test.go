package stack

import (
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// TestNotesKeepTheirMarks: the dashboard gets the public part of a deploy's notes, and scripts get no new column.
func TestNotesKeepTheirMarks(t *testing.T) {
	row := deployRow{d: state.Deploy{Number: 3, Restores: 2}}
	row.d.SetOutcome(state.DeployFailed, reason.Sprintf("new words: %s", reason.Private("hunter2")))
	if plain, err := row.MarshalJSON(); err != nil || strings.Contains(string(plain), "Reasons") {
		t.Errorf("for scripts: %s: %v", plain, err)
	}
	row.withReasons = true
	whole, err := row.MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	shown, err := allowlist.DeployRow.Reduce(whole)
	if want := `"rollback to 2; new words ` + reason.Hidden + `"`; !strings.Contains(string(shown), want) {
		t.Errorf("got %s, want %s: %v", shown, want, err)
	}
}

func TestHistoryShortensErrors(t *testing.T) {
	why := strings.Repeat("it has failed ", 40) + "at the end"
	row := deployRow{d: state.Deploy{Error: why}}
	if got := row.Notes(); len([]rune(got)) > listWidth || !strings.HasPrefix(got, "it has failed") {
		t.Errorf("the table has %q, want the beginning of the error", got)
	}

	row.whole = true
	if got := row.Notes(); got != why {
		t.Errorf("--no-trunc has %q, want %q", got, why)
	}
}
