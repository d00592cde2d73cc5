package status

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// printSleepers prints a line for each stack with an idle time.
func printSleepers(table io.Writer, sleepers map[string]api.Sleeper) {
	if len(sleepers) == 0 {
		return
	}

	fmt.Fprintln(table, "\nSTACK\tSLEEP\tLAST WOKEN\tBY")
	for _, stack := range slices.Sorted(maps.Keys(sleepers)) {
		s, phase, woken := sleepers[stack], "awake", "-"
		if s.Phase == state.SleepAsleep || s.Phase == state.SleepWaking {
			phase = string(s.Phase)
		}
		if !s.Woken.IsZero() {
			woken = s.Woken.Local().Format("2006-01-02 15:04")
		}
		printCells(table, stack, phase, woken, cmp.Or(s.WokenBy(), "-"))
	}
}
