package swarm

import (
	"fmt"
	"io"
	"slices"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// printGaps lists what belongs in the backup and is missing, with remedies, and then what is left out.
func printGaps(out io.Writer, gaps []state.BackupGap) {
	if slices.ContainsFunc(gaps, state.BackupGap.IsMissing) {
		fmt.Fprintln(out, "A recovery would lack this, so a rehearsal fails:")
	}

	for _, found := range gaps {
		if g := api.Gap(found); found.IsMissing() {
			advice, command := g.Remedy()
			text := g.Where() + " is not in the off-site backup, because " + g.Why() + "; " + advice
			fmt.Fprintf(out, "  %s\n      %s\n", output.OneLine(text), output.OneLine(command))
		}
	}

	printLeftOut(out, gaps)
}

// printLeftOut lists what a rule or the user leaves out of the backup, with the reasons.
func printLeftOut(out io.Writer, gaps []state.BackupGap) {
	for _, found := range gaps {
		if g := api.Gap(found); !found.IsMissing() {
			fmt.Fprintln(out, output.OneLine("Not in the backup: "+g.Where()+", because "+g.Why()))
		}
	}
}
