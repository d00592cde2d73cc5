package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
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

// This file says what to type instead of a name that no service has. Names decides what a short name means, and the
// hints for unknown commands and flags are in package command.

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

// stackServices has the sorted names of each stack's services.
type stackServices map[string][]string

func readStacks(ctx context.Context, node *client.Client) stackServices {
	all, _ := node.ServiceList(ctx, inStacks()) // without the list, the caller's error stands
	slices.SortFunc(all, func(a, b swarm.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })

	stacks := stackServices{}
	for _, s := range all {
		if stack := s.Spec.Labels[compose.LabelStack]; stack != "" {
			stacks[stack] = append(stacks[stack], s.Spec.Name)
		}
	}
	return stacks
}

func (s stackServices) names() []string { return slices.Sorted(maps.Keys(s)) }

// having returns the stacks that have a service with a short name.
func (s stackServices) having(short string) []string {
	return slices.DeleteFunc(s.names(), func(stack string) bool {
		return !slices.Contains(s[stack], compose.ServiceName(stack, short))
	})
}

// fullNames returns a text such as "blog_db or shop_db".
func fullNames(stacks []string, short string) string {
	var names []string
	for _, stack := range stacks {
		names = append(names, compose.ServiceName(stack, short))
	}
	return strings.Join(names, " or ")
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
	stacks := readStacks(ctx, node)
	if members, isStack := stacks[name]; isStack {
		return ": that is a stack, with the services " + strings.Join(members, ", ")
	}
	if having := stacks.having(name); len(having) > 0 {
		return " (did you mean " + fullNames(having, name) + "?)"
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
