package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/compose"
)

// What users of Compose type, and what they mean by it. Commands that only read take what was meant. Those that change
// something say what to type. The hints for unknown commands and flags are in suggest_docker.go.

// noSuchServiceError is the error for a name that no service has.
type noSuchServiceError struct{ text string }

func (e *noSuchServiceError) Error() string { return e.text }

// servicesMeant returns the services that a name stands for in Compose, sorted: all those of the stack with that name,
// or else those that have it as their key in a stack's file.
func servicesMeant(ctx context.Context, node *client.Client, name string) (names []string, stack bool) {
	// Without the list, the caller's error stands.
	all, _ := node.ServiceList(ctx, swarm.ServiceListOptions{
		Filters: filters.NewArgs(filters.Arg("label", compose.LabelStack)),
	})
	var members []string
	for _, s := range all {
		switch of := s.Spec.Labels[compose.LabelStack]; {
		case of == "":
		case of == name:
			members = append(members, s.Spec.Name)
		case s.Spec.Name == of+"_"+name:
			names = append(names, s.Spec.Name)
		}
	}
	if stack = len(members) > 0; stack {
		names = members
	}
	slices.Sort(names)
	return names, stack
}

// suggestService adds the services that a name may stand for to the error that there is none with that name.
func suggestService(ctx context.Context, node *client.Client, name string, err error) error {
	switch names, stack := servicesMeant(ctx, node, name); {
	case stack:
		return fmt.Errorf("%w: that is a stack, with the services %s", err, strings.Join(names, ", "))
	case len(names) > 0:
		return fmt.Errorf("%w (did you mean %s?)", err, strings.Join(names, " or "))
	}
	return err
}

// takeServices is servicesMeant for a command that only reads. It returns nothing if several stacks have such a
// service.
func (p *program) takeServices(ctx context.Context, node *client.Client, name string) []string {
	names, stack := servicesMeant(ctx, node, name)
	switch {
	case stack:
		return names
	case len(names) != 1:
		return nil
	}
	fmt.Fprintf(p.err, "note: there is no service %s: this is %s\n", name, names[0])
	return names
}

// logsMeant prints the logs of what a name stands for: one service after the other, or with --follow all at once.
func (p *program) logsMeant(ctx context.Context, node *client.Client, o *logsOptions, names []string) error {
	var all sync.WaitGroup
	errs := make([]error, len(names))
	for i, name := range names {
		all.Go(func() {
			if errs[i] = p.logs(ctx, node, o, name); errs[i] != nil && ctx.Err() == nil {
				fmt.Fprintf(p.err, "%s: %s\n", name, p.describeError(errs[i]))
			}
		})
		if !o.follow {
			all.Wait()
		}
	}
	all.Wait()
	if errors.Join(errs...) != nil {
		return &statusError{1, ctx.Err()}
	}
	return nil
}

// attended reports whether a person can be asked.
func (p *program) attended() bool { return isTerminal(p.in) && isTerminal(p.err) }

// confirmDown asks a person before `down` stops tasks, because Compose's `down` stops only one project.
func (p *program) confirmDown(ctx context.Context, node *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // managers without a leader take longer
	defer cancel()
	info, err := node.Info(ctx)
	if client.IsErrConnectionFailed(err) || info.Swarm.LocalNodeState == swarm.LocalNodeStateInactive {
		return nil
	}
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(
		filters.Arg("node", info.Swarm.NodeID), filters.Arg("desired-state", "running"),
	)})
	if err == nil && len(tasks) == 0 { // a worker cannot tell
		return nil
	}
	yes, err := p.confirm(strings.TrimSpace("This stops the node "+info.Name) + " and the tasks of all stacks and " +
		"services on it.\nTo remove one stack, as `docker compose down` does: meshswarm stack rm STACK")
	if err == nil && !yes {
		return errors.New("nothing was stopped")
	}
	return err
}

// checkUpIsMeant keeps a person from creating a swarm on the machine from which they use another one. A script only
// gets a note.
func (p *program) checkUpIsMeant(c *cli.Context, o *upOptions) error {
	elsewhere := (p.namesNode() || p.contextName() != "") && p.address() != "unix://"+o.Socket
	if !elsewhere || o.Join != "" || o.NoSwarm || o.readyFD != 0 || c.IsSet("data-dir") || c.IsSet("socket") {
		return nil
	}
	if _, err := lastOwner(o.DataDir); err == nil {
		return nil
	}
	text := fmt.Sprintf("`up` creates a swarm on this machine, while other commands go to %s: `meshswarm deploy` "+
		"starts a Compose file there", p.address())
	if p.attended() {
		return fmt.Errorf("%s. For a swarm here, run `up` without --host, --context and %s", text, hostEnv)
	}
	fmt.Fprintln(p.err, "note:", text)
	return nil
}

// noteLocalMounts prints a note for each bind mount of the user's own files, if the swarm is on other machines.
func (p *program) noteLocalMounts(stack *compose.Stack) {
	if strings.HasPrefix(p.address(), "unix://") {
		return
	}
	home, _ := os.UserHomeDir()
	own := []string{home}
	for _, name := range stack.Files {
		dir, _ := filepath.Abs(filepath.Dir(name))
		own = append(own, dir)
	}
	for _, s := range stack.Services {
		for _, m := range valueOf(s.Spec.TaskTemplate.ContainerSpec).Mounts {
			if m.Type == mount.TypeBind && slices.ContainsFunc(own, func(dir string) bool {
				return dir != "" && strings.HasPrefix(m.Source+"/", dir+"/")
			}) {
				fmt.Fprintf(p.err, "note: service %s mounts %s, which is not sent to the swarm: its node needs that "+
					"path, too. Files under `configs:` are sent; data belongs in a volume\n", s.Spec.Name, m.Source)
			}
		}
	}
}
