package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/docker/pkg/stdcopy"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/logview"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/internal/usertime"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

type logsOptions struct {
	logview.Filter
	noResolve, noTrunc, noTaskIDs bool
	timestamps, details, raw      bool
	// oneStream prints the tasks' standard error on standard output, too.
	oneStream bool
}

func (o *logsOptions) formatFlags() []cli.Flag {
	return []cli.Flag{
		flags.Bool(&o.details, "details", "Include each line's attributes"),
		flags.Bool(&o.noResolve, "no-resolve", "Print IDs instead of names"),
		flags.Bool(&o.noTaskIDs, "no-task-ids", "Leave out the IDs of tasks"),
		flags.Bool(&o.noTrunc, "no-trunc", "Do not truncate the output"),
		flags.Bool(&o.raw, "raw", "Print the lines as they are, with all control codes"),
		flags.Bool(&o.timestamps, "timestamps,t", "Print timestamps"),
	}
}

// logsCommand is `service logs`.
func logsCommand(p *command.Program) *cli.Command {
	o := &logsOptions{}
	searches := func(f cli.Flag) bool { return f.Names()[0] == "grep" || f.Names()[0] == "ignore-case" }
	return &cli.Command{
		Name: "logs", Usage: "Show the logs of a service, task or stack", ArgsUsage: "SERVICE|TASK|STACK",
		Description: "TASK is an ID, or a name that `ps` prints, such as web.1 or web.pre_start.\n" +
			"For a STACK it prints one service after the other, or all at once with --follow, and --tail counts\n" +
			"for each. A service with the stack's name takes precedence.\n" +
			"This reads the tasks in the history. `meshswarm logs` also finds earlier ones, and can search.",
		Flags: sortFlags(o.formatFlags(), slices.DeleteFunc(o.Flags(), searches)),
		Action: p.OnNodeExactly(1, func(c *cli.Context, node *client.Client) error {
			name, members, err := findLogName(c.Context, NamesHere(p, node), c.Args().First())
			if err != nil {
				return err
			}
			if members != nil {
				return logsMeant(c.Context, p, node, o, members)
			}

			err = serviceLogs(c.Context, p, node, o, name)
			if _, missing := errors.AsType[*noSuchServiceError](err); missing {
				return suggestLogSource(c.Context, node, name, err)
			}
			return err
		}),
	}
}

func sortFlags(lists ...[]cli.Flag) []cli.Flag {
	all := slices.Concat(lists...)
	slices.SortFunc(all, func(a, b cli.Flag) int { return strings.Compare(a.Names()[0], b.Names()[0]) })
	return all
}

// findLogName returns the full form of a name. If that is a stack's and no service's, it also returns its services.
func findLogName(ctx context.Context, names Names, typed string) (name string, members []string, err error) {
	s, _, err := names.node.ServiceInspectWithRaw(ctx, typed, swarm.ServiceInspectOptions{})
	if !mayBeShort(typed, s, err) {
		return typed, nil, err
	}
	if members, isStack := readStacks(ctx, names.node)[typed]; isStack {
		return typed, members, nil
	}

	name, err = names.Full(ctx, typed)
	return name, nil, err
}

// suggestLogSource adds what the user may have meant to the error that no service or task has a name.
func suggestLogSource(ctx context.Context, node *client.Client, name string, err error) error {
	name, _, _ = strings.Cut(name, ".")
	if _, _, missing := node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{}); missing == nil {
		return err // only the task is unknown
	}
	hint := serviceHint(ctx, node, name)
	if hint == "" {
		hint = similarService(ctx, node, name)
	}
	return fmt.Errorf("%w%s", err, hint)
}

// logSource is a service or a task whose logs can be read.
type logSource struct {
	path  string
	tty   bool
	width int // digits of the highest slot
}

func findLogSource(ctx context.Context, node *client.Client, name string) (logSource, error) {
	service, _, err := node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
	if err == nil {
		source := logSource{
			path:  "/services/" + service.ID + "/logs",
			tty:   pointer.Value(service.Spec.TaskTemplate.ContainerSpec).TTY,
			width: 1,
		}
		if mode := service.Spec.Mode.Replicated; mode != nil {
			source.width = digits(int(pointer.Value(mode.Replicas)))
		}
		return source, nil
	}
	if !errdefs.IsNotFound(err) {
		return logSource{}, err
	}
	task, err := findLogTask(ctx, node, name)
	if err != nil {
		return logSource{}, err
	}
	return logSource{
		path:  "/tasks/" + task.ID + "/logs",
		tty:   pointer.Value(task.Spec.ContainerSpec).TTY,
		width: digits(task.Slot),
	}, nil
}

func findLogTask(ctx context.Context, node *client.Client, name string) (swarm.Task, error) {
	task, _, err := node.TaskInspectWithRaw(ctx, name)
	if errdefs.IsNotFound(err) {
		return lastTaskNamed(ctx, node, name)
	}
	return task, err
}

// lastTaskNamed returns the newest task with a name that `ps` prints, such as "web.1" or "web.pre_start". It prefers
// tasks that have started, because one that waits for its restart has no log yet.
func lastTaskNamed(ctx context.Context, node *client.Client, name string) (swarm.Task, error) {
	missing := &noSuchServiceError{"no such task or service: " + name}
	serviceName, suffix, ok := strings.Cut(name, ".")
	if !ok {
		return swarm.Task{}, missing
	}
	service, _, err := node.ServiceInspectWithRaw(ctx, serviceName, swarm.ServiceInspectOptions{})
	if errdefs.IsNotFound(err) {
		return swarm.Task{}, missing
	} else if err != nil {
		return swarm.Task{}, err
	}
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{
		Filters: filters.NewArgs(filters.Arg("service", service.ID)),
	})
	if err != nil {
		return swarm.Task{}, err
	}
	tasks = slices.DeleteFunc(tasks, func(t swarm.Task) bool { return taskSuffix(&t) != suffix })
	if len(tasks) == 0 {
		return swarm.Task{}, &noSuchServiceError{missing.text + ": see `meshswarm service ps " + serviceName + "`"}
	}
	slices.SortFunc(tasks, func(a, b swarm.Task) int { return b.CreatedAt.Compare(a.CreatedAt) })
	started := slices.IndexFunc(tasks, func(t swarm.Task) bool {
		return state.Rank(t.Status.State) >= state.Rank(swarm.TaskStateStarting)
	})
	return tasks[max(started, 0)], nil
}

func digits(n int) int { return len(fmt.Sprint(n)) }

// serviceLogs prints the logs of a service or task through Docker's logs route, which knows only the tasks in the
// history.
func serviceLogs(ctx context.Context, p *command.Program, node *client.Client, o *logsOptions, name string) error {
	source, err := findLogSource(ctx, node, name)
	if err != nil {
		return err
	}
	if source.tty && !o.raw {
		return errors.New("tty service logs only supported with --raw")
	}
	query, err := o.query(time.Now())
	if err != nil {
		return err
	}
	// Docker's client has no option for until.
	path := "/v" + node.ClientVersion() + source.path + "?" + query.Encode()
	body, err := api.New(node).Open(ctx, api.Request{Method: http.MethodGet, Path: path}, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	stdout := output.Allowing(p.Out, output.ColourCodes)
	stderr := output.Allowing(p.Err, output.ColourCodes)
	if o.raw {
		stdout, stderr = output.Unfiltered(p.Out), output.Unfiltered(p.Err)
	}
	if o.Grep != "" {
		matcher := logs.NewMatcher(logs.Query{Grep: o.Grep, IgnoreCase: o.IgnoreCase})
		filtered := &grepWriter{w: stdout, matcher: matcher, raw: o.raw}
		defer filtered.flush()
		stdout = filtered
	}
	if o.oneStream {
		stderr = stdout
	}
	switch {
	case source.tty:
		_, err = io.Copy(stdout, body)
	case o.raw:
		_, err = stdcopy.StdCopy(stdout, stderr, body)
	default:
		names := &taskNames{
			node:  node,
			o:     o,
			width: source.width,
			byID:  map[string]string{},
			cache: map[logOrigin]string{},
		}
		_, err = stdcopy.StdCopy(&logWriter{ctx, o, names, stdout}, &logWriter{ctx, o, names, stderr}, body)
	}
	if ctx.Err() != nil && o.Follow {
		return nil
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrLogBreaks
	}
	return explainMissingLogs(err)
}

// explainMissingLogs adds the next step to Swarm's error for logs on a node that does not answer. The error arrives as
// text in the stream.
func explainMissingLogs(err error) error {
	if err == nil || reason.FromText(err.Error()).Code != reason.LogsOutOfReach {
		return err
	}
	text := strings.TrimSpace(err.Error())
	return fmt.Errorf("%s\nLogs stay on their task's node, so they cannot be read while it is down or after its "+
		"removal. To read only a running task, use its name from `meshswarm ps`, as in `meshswarm logs SERVICE.1`",
		text)
}

// ErrLogBreaks is the error for a log that ends before its last line.
var ErrLogBreaks = logview.ErrBreaks

// query is the query of the request for logs, with times relative to now. The details of a line say which task wrote
// it.
func (o *logsOptions) query(now time.Time) (url.Values, error) {
	query := url.Values{"stdout": {"1"}, "stderr": {"1"}, "tail": {o.Tail}}
	for name, on := range map[string]bool{"timestamps": o.timestamps, "follow": o.Follow,
		"details": o.details || !o.raw} {
		if on {
			query.Set(name, "1")
		}
	}
	for name, text := range map[string]string{"since": o.Since, "until": o.Until} {
		if text == "" {
			continue
		}
		at, err := usertime.Parse(text, now)
		if err != nil {
			return nil, fmt.Errorf("invalid value for --%s: %w", name, err)
		}
		query.Set(name, fmt.Sprintf("%d.%09d", at.Unix(), at.Nanosecond()))
	}
	return query, nil
}

// logOrigin says which task wrote a line.
type logOrigin struct{ node, service, task string }

// taskNames returns a name such as "web.1.abc@node1" for an origin, and caches it.
type taskNames struct {
	node  *client.Client
	o     *logsOptions
	width int
	byID  map[string]string // the names of nodes and services
	cache map[logOrigin]string
}

func (n *taskNames) name(ctx context.Context, from logOrigin) (string, error) {
	if name, ok := n.cache[from]; ok {
		return name, nil
	}

	host := n.resolve(from.node, func() string {
		node, _, _ := n.node.NodeInspectWithRaw(ctx, from.node)
		return cmp.Or(node.Spec.Name, node.Description.Hostname)
	})
	service := n.resolve(from.service, func() string {
		service, _, _ := n.node.ServiceInspectWithRaw(ctx, from.service, swarm.ServiceInspectOptions{})
		return service.Spec.Name
	})
	task, _, err := n.node.TaskInspectWithRaw(ctx, from.task)
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("%s.%d", service, task.Slot)
	if state.IsHook(&task) {
		name = service + "." + task.Labels[state.LabelHook]
	}
	switch {
	case n.o.noTaskIDs:
	case n.o.noTrunc:
		name += "." + task.ID
	default:
		name += "." + formatter.TruncateID(task.ID)
	}
	name += "@" + host + strings.Repeat(" ", max(0, n.width-digits(task.Slot)))
	n.cache[from] = name
	return name, nil
}

// resolve returns the name for an ID, which it looks up only once. It returns the ID with --no-resolve, and if lookUp
// finds no name, as for a node that has been removed.
func (n *taskNames) resolve(id string, lookUp func() string) string {
	if n.o.noResolve {
		return id
	}
	if n.byID[id] == "" {
		n.byID[id] = cmp.Or(lookUp(), id)
	}
	return n.byID[id]
}

// logWriter formats lines "[time ]details line" for users. stdcopy passes it one line per Write.
type logWriter struct {
	ctx   context.Context
	o     *logsOptions
	names *taskNames
	w     io.Writer
}

// Write implements io.Writer.
func (w *logWriter) Write(line []byte) (int, error) {
	rest := line
	var out bytes.Buffer
	if w.o.timestamps {
		stamp, after, _ := bytes.Cut(rest, []byte(" "))
		fmt.Fprintf(&out, "%s ", stamp)
		rest = after
	}
	text, message, ok := bytes.Cut(rest, []byte(" "))
	if !ok {
		return 0, fmt.Errorf("invalid context in log message: %q", line)
	}
	details, err := parseDetails(string(text))
	if err != nil {
		return 0, err
	}
	from, err := parseOrigin(details)
	if err != nil {
		return 0, err
	}
	name, err := w.names.name(w.ctx, from)
	if err != nil {
		return 0, err
	}
	out.WriteString(name + logSeparator)
	if w.o.details {
		pairs := make([]string, 0, len(details))
		for _, key := range slices.Sorted(maps.Keys(details)) {
			pairs = append(pairs, key+"="+details[key])
		}
		fmt.Fprintf(&out, "%s ", strings.Join(pairs, ","))
	}
	out.Write(message)
	if _, err := w.w.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(line), nil
}

// parseDetails parses "k=v,l=w", with keys and values escaped as in a URL's query (Docker's log stream).
func parseDetails(text string) (map[string]string, error) {
	details := map[string]string{}
	for pair := range strings.SplitSeq(text, ",") {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return nil, fmt.Errorf("invalid details in log message: %q", text)
		}
		key, err := url.QueryUnescape(key)
		if err != nil {
			return nil, fmt.Errorf("invalid details in log message: %w", err)
		}
		if value, err = url.QueryUnescape(value); err != nil {
			return nil, fmt.Errorf("invalid details in log message: %w", err)
		}
		details[key] = value
	}
	return details, nil
}

// parseOrigin removes the labels that say which task wrote a line from its details.
func parseOrigin(details map[string]string) (logOrigin, error) {
	var from logOrigin
	for key, field := range map[string]*string{
		"com.docker.swarm.node.id":    &from.node,
		"com.docker.swarm.service.id": &from.service,
		"com.docker.swarm.task.id":    &from.task,
	} {
		*field = details[key]
		if *field == "" {
			return logOrigin{}, fmt.Errorf("log message without %s", key)
		}
		delete(details, key)
	}
	return from, nil
}
