package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
)

// rootStepCheck is the finding that other fixes refer to.
const rootStepCheck = "step for root"

// checkRootSteps joins what `node add --sudo` would run into one command, unless that only repeats another finding.
func (d *doctor) checkRootSteps(ctx context.Context, others []finding) []finding {
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout/4)
	defer cancel()
	var found []api.Finding
	for _, f := range others {
		found = append(found, api.Finding(f))
	}
	var purposes, commands []string
	for _, step := range local.RootSteps(ctx, found, d.dataDir, d.node.Drained) {
		purposes = append(purposes, step.For)
		commands = append(commands, step.Command)
	}
	fix := strings.Join(commands, " && ")
	if fix == "" || slices.ContainsFunc(others, func(f finding) bool { return f.Fix == fix }) {
		return nil
	}
	return oneFinding(rootStepCheck, stateLimited, fix, "run this command, or `node add --sudo`, for: %s",
		strings.Join(slices.Compact(purposes), "; "))
}
