package stack

import (
	"errors"
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/state"
)

// A variable may lose its value only if its line is gone from an env file that is still there, in the checkout that
// deployed last. Any other loss is refused, because it means that the deploy lacks a file or a shell's settings.

// variableLosses is what a deploy knows of the variables that are no longer set.
type variableLosses struct {
	// lastInputs are those of the deploy whose specs the stack has.
	lastInputs state.StackInputs
	// removedLines has the variables whose lines are gone, each with its env file.
	removedLines map[string]string
	// judged are the variables and env files whose loss has been printed or refused.
	judged []string
}

// variableEntry is the entry in a stack's record for a variable that had a value. Its mark sorts before the notes, so
// a full record keeps it.
func variableEntry(name string) string { return "#" + hashOfNote(name) }

// checkVariables judges the loss of each variable that had a value at the last deploy, wherever the files use it. It
// has to run before the builds. checkGaps finds the losses that the record does not show.
func (o *Options) checkVariables(p *command.Program, stack *compose.Stack) error {
	if o.lastInputs.Origin == o.origin {
		o.removedLines = stack.Inputs.RemovedLines(o.lastInputs)
	}
	isDeployed := func(key string) bool {
		s := stack.Service(key)
		return s != nil && !o.leavesOut(s)
	}
	isLeftOut := func(key string) bool { return !isDeployed(key) }

	var problems []error
	for _, v := range stack.Variables {
		entry := variableEntry(v.Name)
		hasValue := slices.Contains(o.known, entry)

		if v.IsShared || slices.ContainsFunc(v.Services, isDeployed) {
			if hasValue && !v.IsSet {
				problems = append(problems, o.judgeLoss(p, v.Name, o.lostVariable(v)))
			}
			hasValue = v.HasValue
		}

		if hasValue {
			o.applying = append(o.applying, entry)
		} else if !v.IsShared && !slices.ContainsFunc(v.Services, isLeftOut) {
			// A deploy of some services would keep the entry.
			o.known = slices.DeleteFunc(slices.Clone(o.known), func(known string) bool { return known == entry })
		}
	}
	return errors.Join(problems...)
}

// judgeLoss returns the refusal for a lost variable or env file, or prints that the loss is meant. It does so once for
// each. refusal is nil if nothing is lost.
func (o *Options) judgeLoss(p *command.Program, cause string, refusal error) error {
	if refusal == nil || slices.Contains(o.judged, cause) {
		return nil
	}
	o.judged = append(o.judged, cause)

	file, isMeant := o.removedLines[cause]
	if !isMeant {
		return refusal
	}
	fmt.Fprintf(p.Err, "Variable %s is no longer in %s, so the stack does without it\n", cause, file)
	return nil
}

func (o *Options) lostVariable(v compose.Variable) error {
	var from string
	if file := o.lastInputs.Variables[v.Name]; file != "" {
		from = ", from " + file
		if o.lastInputs.Origin != o.origin {
			from += " in another checkout"
		}
	}

	var value string
	if v.Default != "" {
		value = output.ShellWord(v.Default)
	}
	return fmt.Errorf("%svariable %s is not set, but had a value at the last deploy%s: %s", v.At, v.Name, from,
		compose.Remedy(v.Name, value))
}
