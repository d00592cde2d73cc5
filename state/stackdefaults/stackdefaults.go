// Package stackdefaults derives the settings that a Compose file leaves out. They follow from the file and from one
// number in the stack's record, which says which defaults the stack has, as the go line of a module does. They never
// depend on whether a service is new.
//
// A stack that had services before it had a record, as after `docker stack deploy`, gets a lower number. What those
// services lack, or have set otherwise, is recorded as their exceptions, so an unchanged deploy does not change how
// they run. The defaults that protect data are different: every deploy adds those that a service lacks.
//
// table.go has the defaults. The package does no I/O; cmd/internal/stack keeps a default from hiding data.
package stackdefaults

import (
	"maps"
	"slices"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// The numbers that a stack's record can have. They are stored, so their meaning never changes.
const (
	// Today is the number of a new stack, and of one that adopts today's defaults.
	Today = 6
	// withoutRecord is the number of a stack that had services before it had a record.
	withoutRecord = 5
)

// Stack is all that the settings of a stack's services depend on, apart from their own specs.
type Stack struct {
	state.StackRecord
	// Safe is set if the stack has safe deploys, which include probes. OptedOut is set if its files refuse them.
	Safe, OptedOut bool
}

// New returns a new stack.
func New() Stack { return Stack{Defaults: Today} }

// Existing returns a stack that has services. recorded is its record, or nil. deployed has its
// services, and files those of its Compose files before Apply, each by name.
func Existing(recorded *state.StackRecord, deployed, files map[string]*swarm.ServiceSpec) Stack {
	s := Stack{Defaults: withoutRecord}
	if recorded != nil {
		s.Defaults = recorded.Defaults
	}
	s.Exceptions = map[string]map[string]string{}
	if recorded != nil {
		maps.Copy(s.Exceptions, recorded.Exceptions)
	}
	for name := range files {
		if deployed[name] == nil { // it is created anew
			delete(s.Exceptions, name)
		}
	}
	for name, have := range deployed {
		kept := maps.Clone(s.Exceptions[name])
		if recorded == nil {
			kept = s.exceptionsOf(have, files[name])
		}
		refresh(kept, have, files[name])
		s.Exceptions[name] = kept
	}
	maps.DeleteFunc(s.Exceptions, func(_ string, kept map[string]string) bool { return len(kept) == 0 })
	return s
}

// exceptionsOf returns the settings in which a deployed service differs from the stack's defaults. want is its spec in
// the files, or nil.
func (s Stack) exceptionsOf(have, want *swarm.ServiceSpec) map[string]string {
	if want == nil {
		want = have
	}
	kept := map[string]string{}
	for _, d := range OfServices {
		value := d.In(have.Labels)
		// A service may rely on running only once, so a site that it gets later does not change its order either.
		lacksForSites := value == "" && slices.Contains(OfSites, d)
		lacks := value == "" && s.valueOf(d, want) != ""
		if d == slowStart { // it came with names, and has always followed the files
			lacks = value == "" && !names.isIn(have)
		}
		isOwn := value != "" && value != s.valueOf(d, want) && d.canBeOwn()
		if lacksForSites || lacks || isOwn {
			kept[d.Name] = value
		}
	}
	return kept
}

func (d *Default) isIn(spec *swarm.ServiceSpec) bool { return d.In(spec.Labels) != "" }

// canBeOwn reports whether a service keeps a value that neither its files nor the stack's defaults give it. Habits and
// probes have always followed the files.
func (d *Default) canBeOwn() bool { return !d.isHabit() && d != Probes }

// refresh updates a service's exceptions. A label in its files ends the exception, so that removing the label later
// leads to the default. A label that was added by hand becomes the exception. want may be nil.
func refresh(kept map[string]string, have, want *swarm.ServiceSpec) {
	for _, d := range OfServices {
		if _, isException := kept[d.Name]; !isException {
			continue
		}
		switch {
		case want != nil && d.isGiven(want):
			delete(kept, d.Name)
		case d.isIn(have) && d.canBeOwn():
			kept[d.Name] = d.In(have.Labels)
		case d.isIn(have) && d.In(have.Labels) == d.value:
			delete(kept, d.Name)
		}
	}
}

func (d *Default) isGiven(spec *swarm.ServiceSpec) bool {
	_, given := spec.Labels[d.label]
	return given
}

// Has reports whether the stack's number includes a default.
func (s Stack) Has(d *Default) bool { return s.Defaults >= d.since }

// Adopted returns the stack with today's defaults, and without exceptions.
func (s Stack) Adopted() Stack {
	s.Defaults = max(s.Defaults, Today)
	s.Exceptions = nil
	return s
}

// Apply gives a service the labels of some defaults, except those that it has. It returns the defaults that it has
// decided, including those that gave no label.
func (s Stack) Apply(spec *swarm.ServiceSpec, of []*Default) (decided []*Default) {
	decided = slices.DeleteFunc(slices.Clone(of), func(d *Default) bool { return d.isGiven(spec) })
	for _, d := range decided {
		value, isException := s.exception(d, spec.Name)
		if !isException {
			value = s.valueOf(d, spec)
		}
		d.Set(spec.Labels, value)
	}
	return decided
}

func (s Stack) exception(d *Default, service string) (value string, isException bool) {
	if d == Probes && s.Safe {
		return "", false
	}
	value, isException = s.Exceptions[service][d.Name]
	if d.protectsData && value == "" {
		return "", false
	}
	return value, isException
}

// valueOf returns the value that the stack's number gives a service for a default, or "".
func (s Stack) valueOf(d *Default, spec *swarm.ServiceSpec) string {
	applies := d.applies == nil || d.applies(s, spec)
	if !applies || !s.Has(d) {
		return ""
	}
	return d.value
}

// Lacks returns the defaults that a service would get, to some effect, if its stack adopted today's. spec has the
// labels that Apply has given it.
func (s Stack) Lacks(spec *swarm.ServiceSpec) (lacks []*Default) {
	for _, d := range OfServices {
		_, isException := s.exception(d, spec.Name)
		wanted := s.Adopted().valueOf(d, spec)
		if isException && wanted != "" && !d.isIn(spec) && d.Matters(spec) {
			lacks = append(lacks, d)
		}
	}
	return lacks
}

// RecordOf returns the record in a stack's history, or nil.
func RecordOf(history []*state.Deploy) *state.StackRecord {
	if len(history) == 0 {
		return nil
	}
	return history[len(history)-1].Record
}
