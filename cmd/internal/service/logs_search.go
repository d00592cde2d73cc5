package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/logview"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/logs"
	"github.com/meshswarm/meshswarm/internal/ownapi"
	"github.com/meshswarm/meshswarm/raft/state"
)

// SearchLogsCommand is `logs`, which searches the logs that the nodes keep. `service logs` is Docker's, and reads those
// of the tasks in the history.
func SearchLogsCommand(p *command.Program) *cli.Command {
	o := &logsOptions{oneStream: true}
	var deploy uint64
	deployFlag := flags.Uint(&deploy, "deploy", "Print only the lines of this deploy's tasks")
	return &cli.Command{
		Name: "logs", Usage: "Show or search the logs of a stack, service or task", ArgsUsage: "STACK|SERVICE|TASK",
		Description: "The nodes keep the logs of ended tasks and removed services, by default for 30 days. All lines " +
			"go to\nstandard output, ordered by time, and #12 after the node's name is the number of their deploy.\n" +
			"SERVICE may be a name from a Compose file. TASK is an ID, or a name that `ps` prints, such as web.1.",
		Flags: sortFlags(o.formatFlags(), o.Flags(), []cli.Flag{deployFlag}),
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			q, err := o.Query(time.Now())
			if err != nil {
				return err
			}
			q.Deploy = int(deploy)
			s := &logSearch{p: p, node: node, o: o, query: q}
			return s.run(c.Context, c.Args().First())
		}),
	}
}

// logSearch is one run of `logs`.
type logSearch struct {
	p     *command.Program
	node  *client.Client
	o     *logsOptions
	query logs.Query

	// names are the services or the task to request if the search falls back to Docker's logs route. oneOff is set for
	// the task of a one-off command, whose output only that route has.
	names  []string
	oneOff bool
	// slotWidth is the number of digits of the service's highest slot.
	slotWidth int
}

func (s *logSearch) run(ctx context.Context, name string) error {
	if err := s.resolve(ctx, name); err != nil {
		return err
	}
	if s.oneOff || s.o.details {
		return s.useDockersRoute(ctx, "the nodes keep neither details nor the output of `run`")
	}
	lines := &lineFormat{o: s.o, slotWidth: s.slotWidth, aligned: s.query.Service == "" && s.query.Task == ""}
	out := output.Allowing(s.p.Out, output.ColourCodes)
	if s.o.raw {
		out = output.Unfiltered(s.p.Out)
	}
	found := false
	printer := logview.Printer{Out: out, Err: s.p.Err, Format: func(to []byte, l logs.Line) []byte {
		found = true
		return lines.append(to, l)
	}}
	err := printer.Print(ctx, ownapi.New(s.node), s.query)
	if logview.NeedsUpgrade(err) {
		return s.useDockersRoute(ctx, "a node runs a meshswarm before 0.5")
	}
	if err == nil && !found && s.query.Deploy != 0 {
		fmt.Fprintf(s.p.Err, "note: found no line of deploy %d: a service that a deploy leaves unchanged keeps its "+
			"earlier number\n", s.query.Deploy)
	}
	if lines.open != nil && !s.o.raw {
		fmt.Fprintln(out)
	}
	return err
}

// useDockersRoute prints the logs of the tasks in the history, and filters them here.
func (s *logSearch) useDockersRoute(ctx context.Context, why string) error {
	switch {
	case s.query.Deploy != 0:
		return fmt.Errorf("--deploy does not work here, because %s", why)
	case len(s.names) == 0:
		return fmt.Errorf("the logs of removed services cannot be shown this way, because %s", why)
	case s.query.Grep != "":
		fmt.Fprintf(s.p.Err, "note: %s, so only the tasks in `ps --all` are searched, and --tail counts before "+
			"--grep\n", why)
	}
	if len(s.names) == 1 {
		return serviceLogs(ctx, s.p, s.node, s.o, s.names[0])
	}
	return logsMeant(ctx, s.p, s.node, s.o, s.names)
}

// resolve narrows the query to what a name stands for: a service, a task or a stack, even a removed one whose logs
// remain.
func (s *logSearch) resolve(ctx context.Context, name string) error {
	err := s.resolveService(ctx, name)
	if errdefs.IsNotFound(err) {
		err = s.resolveTask(ctx, name)
	}
	if _, missing := errors.AsType[*noSuchServiceError](err); !missing {
		return err
	}
	if members, isStack := servicesMeant(ctx, s.node, name); isStack {
		s.query.Stack, s.names = name, members
		return nil
	}
	if meant := takeServices(ctx, s.p, s.node, name); meant != nil {
		return s.resolveService(ctx, meant[0])
	}
	warnings := ""
	for _, q := range removedCandidates(name) {
		found, warned := s.hasLines(ctx, q)
		if found {
			s.query.Stack, s.query.Service, s.query.Task = q.Stack, q.Service, q.Task
			return nil
		}
		warnings = cmp.Or(warnings, warned)
	}
	fmt.Fprint(s.p.Err, warnings) // a node that is down may have the logs of a removed stack
	return suggestLogSource(ctx, s.node, name, err)
}

func (s *logSearch) resolveService(ctx context.Context, name string) error {
	service, _, err := s.node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
	if err != nil {
		return err
	}
	s.query.Stack = service.Spec.Labels[state.LabelStack]
	s.query.Service = service.Spec.Name
	s.names = []string{name}
	if mode := service.Spec.Mode.Replicated; mode != nil {
		s.slotWidth = digits(int(command.ValueOf(mode.Replicas)))
	}
	return nil
}

func (s *logSearch) resolveTask(ctx context.Context, name string) error {
	task, err := findLogTask(ctx, s.node, name)
	if err != nil {
		return err
	}
	// Without its service, a task is looked for in all stacks.
	service, _, _ := s.node.ServiceInspectWithRaw(ctx, task.ServiceID, swarm.ServiceInspectOptions{})
	s.query.Stack = service.Spec.Labels[state.LabelStack]
	s.query.Task = task.ID
	s.names = []string{name}
	s.oneOff = task.Labels[state.LabelHook] == state.OneOffName
	return nil
}

// minTaskID is the shortest word that is tried as an ID prefix of a task that the swarm has forgotten.
const minTaskID = 8

// removedCandidates returns a query for each removed stack, service or task that a name may have stood for. A user who
// is limited to stacks has to name a stack in each query, so every prefix before an underscore is tried as the stack,
// too. The nodes compare it with the stack that they have recorded.
func removedCandidates(name string) []logs.Query {
	printed, _, _ := strings.Cut(name, "@") // as in the prefix of a line: web.1.ID@node
	words := strings.Split(printed, ".")
	inAnyStack, candidates := logs.Query{Service: name}, []logs.Query{{Stack: name}}
	id := words[len(words)-1]
	switch {
	case len(words) == 1 && len(id) >= minTaskID:
		candidates = append(candidates, logs.Query{Task: id})
	case len(words) > 1 && len(id) >= minTaskID:
		inAnyStack, candidates = logs.Query{Service: words[0], Task: id}, nil
	case len(words) > 1 || name == "":
		return nil
	}
	candidates = append(candidates, inAnyStack)
	for i, c := range words[0] {
		if c == '_' && i > 0 {
			inAnyStack.Stack = name[:i]
			candidates = append(candidates, inAnyStack)
		}
	}
	return candidates
}

// hasLines reports whether any node has a line for a query, and returns the warnings about nodes that it could not ask.
func (s *logSearch) hasLines(ctx context.Context, q logs.Query) (found bool, warnings string) {
	q.Tail = new(1)
	var warned strings.Builder
	printer := logview.Printer{Out: io.Discard, Err: &warned, Format: func(to []byte, _ logs.Line) []byte {
		found = true
		return to
	}}
	_ = printer.Print(ctx, ownapi.New(s.node), q) // then the caller's error stands
	return found, warned.String()
}
