package stack

import (
	"errors"
	"fmt"
	"slices"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// variableEntry is the entry in a stack's record for a variable that had a value. Its mark sorts before the notes, so
// a full record keeps it.
func variableEntry(name string) string { return "#" + hashOfNote(name) }

// checkVariables refuses a deploy that lacks a variable which had a value at the last deploy, wherever the files use
// it. It has to run before the builds. checkGaps covers env files, and stacks whose record has no variables.
func (o *Options) checkVariables(stack *compose.Stack) error {
	isDeployed := func(key string) bool {
		s := stack.Service(key)
		return s != nil && !o.leavesOut(s)
	}

	var problems []error
	for _, v := range stack.Variables {
		entry := variableEntry(v.Name)
		hasValue := slices.Contains(o.known, entry)
		isUsed := v.IsShared || slices.ContainsFunc(v.Services, isDeployed)

		switch {
		case !isUsed: // its services stay as they are
		case hasValue && !v.IsSet:
			o.lostVariables = append(o.lostVariables, v.Name)
			problems = append(problems, lostVariable(v))
		default:
			hasValue = v.HasValue
		}
		if hasValue {
			o.applying = append(o.applying, entry)
		}
	}
	return errors.Join(problems...)
}

func lostVariable(v compose.Variable) error {
	otherwise := "or write ${" + v.Name + ":-} if it is meant to be empty"
	if v.HasDefault {
		otherwise = "to its default if that is what you mean"
	}
	return fmt.Errorf("%svariable %s is not set, but had a value at the last deploy: set it, in .env or the "+
		"environment, %s", v.At, v.Name, otherwise)
}
