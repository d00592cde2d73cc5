package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/internal/spelling"
)

// This file interprets names as users of Compose type them: a stack's name, or a service's name without its stack.
// Commands that read, or that work inside a task, accept such a name. Commands that change a service say what to type
// instead. The hints for unknown commands and flags are in package command.

// noSuchServiceError is the error for a name that no service has.
type noSuchServiceError struct{ text string }

func (e *noSuchServiceError) Error() string { return e.text }

// inStacks returns the options that list the services of all stacks.
func inStacks() swarm.ServiceListOptions {
	return swarm.ServiceListOptions{Filters: filters.NewArgs(filters.Arg("label", compose.LabelStack))}
}

// nameLookups returns the requests that tell whether a name is that of a service, a task, or something in Compose.
func nameLookups(node *client.Client, name string) []api.Read {
	return []api.Read{
		func(ctx context.Context) {
			_, _, _ = node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
		},
		func(ctx context.Context) { _, _, _ = node.TaskInspectWithRaw(ctx, name) },
		api.ReadingWith(node.ServiceList, inStacks()),
	}
}

// servicesMeant returns the services that a name stands for in Compose, sorted: all services of the stack with that
// name, or else the services named STACK_name.
func servicesMeant(ctx context.Context, node *client.Client, name string) (names []string, stack bool) {
	// Without the list, the caller's error stands.
	all, _ := node.ServiceList(ctx, inStacks())
	var members []string
	for _, s := range all {
		switch of := s.Spec.Labels[compose.LabelStack]; {
		case of == "":
		case of == name:
			members = append(members, s.Spec.Name)
		case s.Spec.Name == compose.ServiceName(of, name):
			names = append(names, s.Spec.Name)
		}
	}
	stack = len(members) > 0
	if stack {
		names = members
	}
	slices.Sort(names)
	return names, stack
}

// suggestService adds the services that a name may stand for to the error that there is none with that name.
func suggestService(ctx context.Context, node *client.Client, name string, err error) error {
	if hint := serviceHint(ctx, node, name); hint != "" {
		return fmt.Errorf("%w%s", err, hint)
	}
	return err
}

// serviceHint returns the words that suggestService adds, or "" if the name stands for no service.
func serviceHint(ctx context.Context, node *client.Client, name string) string {
	switch names, stack := servicesMeant(ctx, node, name); {
	case stack:
		return ": that is a stack, with the services " + strings.Join(names, ", ")
	case len(names) > 0:
		return " (did you mean " + strings.Join(names, " or ") + "?)"
	}
	return ""
}

// similarService returns " (did you mean NAME?)" if a name looks like a misspelled service, or "".
func similarService(ctx context.Context, node *client.Client, name string) string {
	all, _ := node.ServiceList(ctx, swarm.ServiceListOptions{}) // without the list, there is no hint
	var names []string
	for _, s := range all {
		names = append(names, s.Spec.Name)
	}
	// The first of equally similar names wins, and swapped letters keep the length.
	gap := func(s string) int { return max(len(s)-len(name), len(name)-len(s)) }
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(gap(a)-gap(b), cmp.Compare(a, b)) })
	return spelling.DidYouMean("", name, names)
}

// suggestIfMissing is suggestService for any error of a request that names a service.
func suggestIfMissing(ctx context.Context, node *client.Client, name string, err error) error {
	if errdefs.IsNotFound(err) {
		return suggestService(ctx, node, name, err)
	}
	return err
}

// findService returns the service that the user has named, or an error that says which one they may have meant.
func findService(ctx context.Context, node *client.Client, name string) (swarm.Service, error) {
	service, _, err := node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
	return service, suggestIfMissing(ctx, node, name, err)
}

// takeServices is servicesMeant for a command that only reads. It returns nothing if several stacks have such a
// service.
func takeServices(ctx context.Context, p *command.Program, node *client.Client, name string) []string {
	names, stack := servicesMeant(ctx, node, name)
	if !stack && noteOnlyService(p, name, names) == "" {
		return nil
	}
	return names
}

// takeService is takeServices for a command that needs one service. It returns "" for the name of a stack.
func takeService(ctx context.Context, p *command.Program, node *client.Client, name string) string {
	names, stack := servicesMeant(ctx, node, name)
	if stack {
		return ""
	}
	return noteOnlyService(p, name, names)
}

// noteOnlyService returns the service that a name stands for, and tells the user. It returns "" unless there is exactly
// one.
func noteOnlyService(p *command.Program, name string, meant []string) string {
	if len(meant) != 1 {
		return ""
	}
	fmt.Fprintf(p.Err, "note: there is no service %s: this is %s\n", name, meant[0])
	return meant[0]
}

// logsMeant prints the logs of what a name stands for: one service after the other, or with --follow all at once.
func logsMeant(ctx context.Context, p *command.Program, node *client.Client, o *logsOptions, names []string) error {
	var all sync.WaitGroup
	errs := make([]error, len(names))
	for i, name := range names {
		all.Go(func() {
			errs[i] = serviceLogs(ctx, p, node, o, name)
			if errs[i] != nil && ctx.Err() == nil {
				fmt.Fprintf(p.Err, "%s: %s\n", name, p.DescribeError(errs[i]))
			}
		})
		if !o.Follow {
			all.Wait()
		}
	}
	all.Wait()
	if errors.Join(errs...) != nil {
		return &command.StatusError{Code: 1, Err: ctx.Err()}
	}
	return nil
}
