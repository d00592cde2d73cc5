package control

import (
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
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
