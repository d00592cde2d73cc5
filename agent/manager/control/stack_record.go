package control

import (
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// checkRecord refuses a stack's record that the swarm cannot store. record may be nil.
func checkRecord(record *state.StackRecord) error {
	switch {
	case record == nil:
		return nil
	case record.Defaults < 1 || record.Defaults > stackdefaults.Today:
		return apierr.Invalid("the defaults of a stack must be a number from 1 to %d", stackdefaults.Today)
	case len(record.Noted) > api.MaxNoted:
		return apierr.Invalid("a stack's record has at most %d notes", api.MaxNoted)
	}
	return nil
}

// limitRecord reduces what a request says about its source to what the swarm stores.
func (b *Backend) limitRecord(v state.View, stack string, req *api.DeployRequest) {
	req.Record = b.withAllowedPaths(v, stack, req.Record)
	req.Commit = allowedCommit(v, req.Commit)
}

// withAllowedPaths returns a record, which may be nil, with the project paths and inputs that the swarm stores of it. A
// command of 0.7 sends none, and keeps the stored ones. A deployer cannot name a new path of the nodes, which an
// admin's next deploy would mount.
func (b *Backend) withAllowedPaths(v state.View, stack string, sent *state.StackRecord) *state.StackRecord {
	if sent == nil {
		return nil
	}

	record := *sent
	last := pointer.Value(stackdefaults.RecordOf(v.Deploys(stack)))
	record.Inputs = b.allowedInputs(v, sent.Inputs, last.Inputs)

	stored := last.Paths
	switch {
	case !feature.CheckoutFiles.At(v.Level()):
		record.Paths = nil
	case sent.Paths == nil:
		record.Paths = stored
	case b.scope != nil:
		record.Paths = maps.Clone(sent.Paths)
		maps.DeleteFunc(record.Paths, func(path string, r state.PathRecord) bool {
			return r.Source != "" && r != stored[path]
		})
	}
	return &record
}

// allowedInputs marks the files that a deployer has chosen. An admin's next deploy would otherwise read them on the
// admin's machine, and might put another stack's passwords where the deployer can see them.
func (b *Backend) allowedInputs(v state.View, sent, stored *state.StackInputs) *state.StackInputs {
	switch {
	case !feature.StackInputs.At(v.Level()):
		return nil
	case sent == nil:
		return stored
	case b.scope == nil:
		return sent
	}

	next, last := *sent, pointer.Value(stored)
	hasSameFiles := slices.Equal(next.Files, last.Files) && slices.Equal(next.EnvFiles, last.EnvFiles)
	next.ByDeployer = last.ByDeployer || !hasSameFiles || next.Dir != last.Dir
	return &next
}

var gitCommit = lazyregexp.New(`^[0-9a-f]{4,64}(-dirty)?$`)

// allowedCommit returns what the swarm stores of a deploy's Git commit. Viewers see it, so it must not be free text.
func allowedCommit(v state.View, sent string) string {
	if !feature.StackInputs.At(v.Level()) || !gitCommit.MatchString(sent) {
		return ""
	}
	return sent
}

// nextRecord returns a stack's record after a deploy. A deploy cannot undo the record: not if its client sends none,
// and not if it was planned before another deploy has adopted newer defaults.
func nextRecord(history []*state.Deploy, sent *state.StackRecord) *state.StackRecord {
	stored := stackdefaults.RecordOf(history)
	if sent == nil || (stored != nil && sent.Defaults < stored.Defaults) {
		return stored
	}
	return sent
}

// amendRecord returns the ops that store the record of a deploy which gets no entry of its own.
func amendRecord(history []*state.Deploy, sent *state.StackRecord) []state.Op {
	next := nextRecord(history, sent)
	if state.SameJSON(next, stackdefaults.RecordOf(history)) {
		return nil
	}
	last := history[len(history)-1].Clone()
	last.Record = next
	return []state.Op{updateOp(last)}
}

// OlderDefaults returns, by stack, the names of the defaults that only --adopt-defaults gives it. It leaves out the
// stacks that only Docker's command has deployed, and cannot know what only the files say: the paths of a project, and
// whether they have chosen a site's stop-first order.
func OlderDefaults(v state.View) map[string][]string {
	older := map[string][]string{}
	for _, history := range histories(v) {
		last := history[len(history)-1]
		if last.Record != nil && last.Record.Defaults >= stackdefaults.Today {
			continue
		}
		if lacks := lackedDefaults(v, last); len(lacks) > 0 {
			older[last.Stack] = lacks
		}
	}
	return older
}

// lackedDefaults is OlderDefaults for the stack of its last deploy.
func lackedDefaults(v state.View, last *state.Deploy) (lacks []string) {
	deployed := map[string]*swarm.ServiceSpec{}
	for _, s := range servicesOf(v, last.Stack) {
		deployed[s.Spec.Name] = &s.Spec
	}
	if len(deployed) == 0 {
		return nil
	}
	stack := stackdefaults.Existing(last.Record, deployed, nil)
	stack.Safe = last.Safe
	for _, spec := range deployed {
		for _, d := range stack.Lacks(spec) {
			lacks = append(lacks, d.Name)
		}
	}
	slices.Sort(lacks)
	return slices.Compact(lacks)
}
