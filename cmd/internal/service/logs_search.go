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

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/logview"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// SearchLogsCommand is `logs`, which searches the logs that the nodes keep. `service logs` is Docker's, and reads those
// of the tasks in the history.
func SearchLogsCommand(p *command.Program) *cli.Command {
	o := &searchOptions{oneStream: true}
	return &cli.Command{
		Name: "logs", Usage: "Show or search the logs of a stack, service or task",
		ArgsUsage: "STACK|SERVICE|TASK [SERVICE...]",
		Description: "The nodes keep the logs of ended tasks and removed services, by default for 30 days. All lines " +
			"go to\nstandard output, ordered by time, and #12 after the node's name is the number of their deploy.\n" +
			"SERVICE may be a name from a Compose file. TASK is an ID, or a name that `ps` prints, such as web.1.\n" +
			"--grep ignores color codes. If its manager is lost, --follow goes on with the next line.",
		Flags: sortFlags(o.formatFlags(), o.Flags(), o.searchFlags()),
		Action: func(c *cli.Context) error {
			search := func(c *cli.Context, node *client.Client) error {
				q, err := o.search(c)
				if err != nil {
					return err
				}
				s := &logSearch{p: p, node: node, o: o, query: q}
				return s.run(c.Context, c.Args().Slice())
			}
			if !o.all {
				return p.OnNode(1, search)(c)
			}
			if c.Args().Present() {
				return errors.New("--all shows every stack and service: leave out either --all or the name")
			}
			return p.OnNodeWithoutArgs(search)(c)
		},
	}
}

// searchOptions are the flags of `logs`.
type searchOptions struct {
	logsOptions
	all                   bool
	deploy                uint64
	before, after, around uint64
	format, cursorFile    string
}

func (o *searchOptions) searchFlags() []cli.Flag {
	return []cli.Flag{
		flags.Uint(&o.after, "after-context,A", "Also print this many lines of the task after each match of --grep"),
		flags.Bool(&o.all, "all", "Show the logs of all stacks and services, instead of a name's"),
		flags.Uint(&o.before, "before-context,B", "Also print this many lines of the task before each match of --grep"),
		flags.Uint(&o.around, "context-lines,C", "Set both -A and -B"),
		flags.String(&o.cursorFile, "cursor-file", "Record how far the log was printed, and go on from there"),
		flags.Uint(&o.deploy, "deploy", "Print only the lines of this deploy's tasks"),
		flags.String(&o.format, "format", `Print each line as an object of JSON ("json")`),
	}
}

// search checks the flags, and returns their query.
func (o *searchOptions) search(c *cli.Context) (logs.Query, error) {
	q, err := o.Query(time.Now())
	if err != nil {
		return q, err
	}
	if !c.IsSet("before-context") {
		o.before = o.around
	}
	if !c.IsSet("after-context") {
		o.after = o.around
	}
	q.Deploy, q.Before, q.After = int(o.deploy), int(o.before), int(o.after)
	switch {
	case max(o.before, o.after) > logs.MaxContext:
		return q, fmt.Errorf("-A, -B and -C take at most %d lines: for more, use --since and --until", logs.MaxContext)
	case q.HasContext() && q.Grep == "":
		return q, errors.New("-A, -B and -C print the lines around a match: add --grep")
	case o.format != "" && o.format != "json":
		return q, fmt.Errorf(`invalid value for --format: write "json", not %q`, o.format)
	case o.all && q.Deploy != 0:
		return q, errors.New("each stack counts its own deploys: name a stack instead of --all")
	}
	return q, nil
}

// logSearch is one run of `logs`.
type logSearch struct {
	p     *command.Program
	node  *client.Client
	o     *searchOptions
	query logs.Query

	// names are the services or the task to request if the search falls back to Docker's logs route. oneOff is set for
	// the task of a one-off command, whose output only that route has.
	names  []string
	oneOff bool
	// slotWidth is the number of digits of the service's highest slot.
	slotWidth int
}

func (s *logSearch) run(ctx context.Context, names []string) (err error) {
	switch {
	case len(names) == 1:
		err = s.resolve(ctx, names[0])
	case len(names) > 1:
		err = s.resolveServices(ctx, names)
	}
	if err != nil {
		return err
	}

	if s.oneOff || s.o.details {
		return s.useDockersRoute(ctx)
	}
	hasManyServices := s.query.Service == "" && s.query.Task == ""
	lines := &lineFormat{o: &s.o.logsOptions, slotWidth: s.slotWidth, aligned: hasManyServices}
	out := output.Allowing(s.p.Out, output.ColourCodes)
	if s.o.raw {
		out = output.Unfiltered(s.p.Out)
	}
	format := lines.append
	if s.o.format == "json" {
		out, format = output.DataStream(s.p.Out), s.o.appendJSON
	}
	found := false
	printer := logview.Printer{
		Out: out, Err: s.p.Err, CursorFile: s.o.cursorFile, Endless: s.o.all,
		PassOver: func() { s.p.PassOverManager(s.node) },
		Format: func(to []byte, l logs.Line) []byte {
			if !s.query.HasAmongServices(l.Source) { // a node ignores a parameter that it does not know
				return to
			}
			found = true
			return format(to, l)
		},
	}
	err = printer.Print(ctx, api.New(s.node), s.query)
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
func (s *logSearch) useDockersRoute(ctx context.Context) error {
	const why = "the nodes keep neither details nor the output of `run`"
	switch flag := s.flagOfSearches(); {
	case flag != "":
		return fmt.Errorf("%s does not work here, because %s", flag, why)
	case len(s.names) == 0:
		return fmt.Errorf("the logs of removed services cannot be shown this way, because %s", why)
	case s.query.Grep != "":
		fmt.Fprintf(s.p.Err, "note: %s, so only the tasks in `ps --all` are searched, and --tail counts before "+
			"--grep\n", why)
	}
	if len(s.names) == 1 {
		return serviceLogs(ctx, s.p, s.node, &s.o.logsOptions, s.names[0])
	}
	return logsMeant(ctx, s.p, s.node, &s.o.logsOptions, s.names)
}

// flagOfSearches returns a flag that is set and that Docker's route cannot serve, or "".
func (s *logSearch) flagOfSearches() string {
	switch {
	case s.query.Deploy != 0:
		return "--deploy"
	case s.query.HasContext():
		return "-A, -B or -C"
	case s.o.all:
		return "--all"
	case s.o.format != "":
		return "--format"
	case s.o.cursorFile != "":
		return "--cursor-file"
	}
	return ""
}

// resolve narrows the query to what a name stands for: a service, a task or a stack, even a removed one whose logs
// remain.
func (s *logSearch) resolve(ctx context.Context, typed string) error {
	ctx, stop := s.p.ReadAhead(ctx, s.node, nameLookups(s.node, typed)...)
	defer stop()

	name, members, err := findLogName(ctx, NamesHere(s.p, s.node).guessing(), typed)
	if err != nil {
		return err
	}
	if members != nil {
		s.query.Stack, s.names = name, members
		return nil
	}

	err = s.resolveService(ctx, name)
	if errdefs.IsNotFound(err) {
		err = s.resolveTask(ctx, name)
	}
	if _, missing := errors.AsType[*noSuchServiceError](err); !missing {
		return err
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

// resolveServices narrows the query to several services.
func (s *logSearch) resolveServices(ctx context.Context, names []string) error {
	stacks := map[string]bool{}
	for _, typed := range names {
		name, err := NamesHere(s.p, s.node).guessing().Full(ctx, typed)
		if err != nil {
			return err
		}

		one := logSearch{p: s.p, node: s.node}
		if err := one.resolve(ctx, name); err != nil {
			return err
		}
		if one.query.Service == "" || one.query.Task != "" {
			return fmt.Errorf("%s is no service: name one stack, one task, or any number of services", typed)
		}

		stacks[one.query.Stack] = true
		s.query.Stack = one.query.Stack
		s.query.Services = append(s.query.Services, one.query.Service)
		s.names = append(s.names, one.names...)
	}

	if len(stacks) == 1 {
		return nil
	}
	if s.query.Deploy != 0 {
		return errors.New("each stack counts its own deploys: name only the services of one stack")
	}
	s.query.Stack = ""
	return nil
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
		s.slotWidth = digits(int(pointer.Value(mode.Replicas)))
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
	_ = printer.Print(ctx, api.New(s.node), q) // then the caller's error stands
	return found, warned.String()
}
