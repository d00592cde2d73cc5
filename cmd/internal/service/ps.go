package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sort"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-units"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/converge"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	taskTable = "table {{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t" +
		"{{.DesiredState}}\t{{.CurrentState}}\t{{.Error}}\t{{.Ports}}"
	maxTaskError = 30
)

func psCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ps", Usage: "Show the tasks of services", ArgsUsage: "SERVICE [SERVICE...]",
		Flags: append(list.Flags("Print only the IDs"), list.TruncFlag(), list.ResolveFlag()),
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			return servicesTasks(c.Context, p, node, &list, c.Args().Slice(), dockerNames)
		}),
	}
}

// Which names servicesTasks accepts.
const (
	dockerNames  = false
	composeNames = true
)

// servicesTasks prints the tasks of the services that exist, and returns an error for the names that do not. With
// loose, a name may also be a stack, or a short name outside its project.
func servicesTasks(
	ctx context.Context, p *command.Program, node *client.Client, list *command.ListFlags, names []string, loose bool,
) error {
	byID, byName := serviceFilters(names)
	ctx, stop := p.ReadAhead(ctx, node, append(nameReads(node, list),
		api.ReadingWith(node.ServiceList, byID), api.ReadingWith(node.ServiceList, byName),
		api.ReadingWith(node.ServiceList, inStacks()))...)
	defer stop()

	filter := list.Filter.Value()
	if err := ResolveNodeFilter(ctx, node, filter); err != nil {
		return err
	}
	found, missing, err := findServices(ctx, p, node, names, loose)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		for _, id := range found {
			filter.Add("service", id)
		}
		tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filter})
		if err != nil {
			return err
		}
		if err := PrintTasks(ctx, p, node, list, tasks); err != nil {
			return err
		}
	}
	return errors.Join(missing...)
}

// findServices looks names up as an ID, then as a name, then as the beginning of an ID.
func findServices(
	ctx context.Context, p *command.Program, node *client.Client, names []string, loose bool,
) (ids []string, missing []error, err error) {
	byID, byName := serviceFilters(names)
	withID, err := node.ServiceList(ctx, byID)
	if err != nil {
		return nil, nil, err
	}
	withName, err := node.ServiceList(ctx, byName)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		id, err := matchService(name, withID, withName, func() bool {
			return serviceHint(ctx, node, name) != ""
		})
		found := []string{id}
		if _, none := errors.AsType[*noSuchServiceError](err); none {
			found, err = findByComposeName(ctx, p, node, name, loose) // the filter takes names, too
		}
		if err != nil {
			missing = append(missing, err)
			continue
		}
		ids = append(ids, found...)
	}
	return ids, missing, nil
}

// findByComposeName returns the service that a short name means, or with loose the services of a stack.
func findByComposeName(
	ctx context.Context, p *command.Program, node *client.Client, name string, loose bool,
) ([]string, error) {
	names := NamesHere(p, node)
	if loose {
		if members, isStack := readStacks(ctx, node)[name]; isStack {
			return members, nil
		}
		names = names.guessing()
	}

	full, err := names.expand(ctx, name)
	if full == "" && err == nil {
		err = suggestService(ctx, node, name, &noSuchServiceError{"no such service: " + name})
	}
	return []string{full}, err
}

// serviceFilters returns the options that list the services whose IDs or names begin with one of names.
func serviceFilters(names []string) (byID, byName swarm.ServiceListOptions) {
	byID.Filters, byName.Filters = filters.NewArgs(), filters.NewArgs()
	for _, name := range names {
		byID.Filters.Add("id", name)
		byName.Filters.Add("name", name)
	}
	return byID, byName
}

// matchService returns the ID of a service. A stack's name or a short name is not the beginning of an ID.
func matchService(name string, withID, withName []swarm.Service, isComposeName func() bool) (string, error) {
	for _, s := range withID {
		if s.ID == name {
			return s.ID, nil
		}
	}
	for _, s := range withName {
		if s.Spec.Name == name {
			return s.ID, nil
		}
	}
	var found []string
	for _, s := range withID {
		if strings.HasPrefix(s.ID, name) {
			found = append(found, s.ID)
		}
	}
	switch {
	case len(found) == 0 || isComposeName():
		return "", &noSuchServiceError{"no such service: " + name}
	case len(found) == 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%d services have IDs that start with %s: use a longer prefix", len(found), name)
}

// ResolveNodeFilter replaces "self" in a node filter by the node's ID.
func ResolveNodeFilter(ctx context.Context, node *client.Client, filter filters.Args) error {
	for _, name := range filter.Get("node") {
		id, err := command.NodeID(ctx, node, name)
		if err != nil {
			return err
		}
		filter.Del("node", name)
		filter.Add("node", id)
	}
	return nil
}

// PrintTasks prints tasks sorted by name, the newest of a slot first and its predecessors below it.
func PrintTasks(
	ctx context.Context, p *command.Program, node *client.Client, list *command.ListFlags, tasks []swarm.Task,
) error {
	if list.Quiet {
		list.NoTrunc = true
	}
	var names map[string]string
	if len(tasks) > 0 && !list.NoResolve {
		names = namesByID(ctx, p, node, list)
	}

	rows := make([]taskRow, len(tasks))
	for i, t := range tasks {
		service, host := cmp.Or(names[t.ServiceID], t.ServiceID), cmp.Or(names[t.NodeID], t.NodeID)
		rows[i] = taskRow{t: t, trunc: !list.NoTrunc, node: host, name: service + "." + taskSuffix(&t)}
	}
	sort.SliceStable(rows, func(i, j int) bool {
		if rows[i].name != rows[j].name {
			return sortorder.NaturalLess(rows[i].name, rows[j].name)
		}
		return rows[j].t.CreatedAt.Before(rows[i].t.CreatedAt)
	})
	out := list.Formatter(p, taskTable, "tasksFormat")
	if out.Format.IsTable() {
		indentPredecessors(rows)
	}
	header := &taskRow{Header: formatter.SubHeaderContext{
		"ID":           "ID",
		"Name":         formatter.NameHeader,
		"Image":        formatter.ImageHeader,
		"Node":         "NODE",
		"DesiredState": "DESIRED STATE",
		"CurrentState": "CURRENT STATE",
		"Error":        formatter.ErrorHeader,
		"Ports":        formatter.PortsHeader,
	}}
	return output.Table(out, header, rows, func(r taskRow) formatter.SubContext { return &r })
}

// nameReads returns the requests of namesByID, if the output needs them.
func nameReads(node *client.Client, list *command.ListFlags) []api.Read {
	if list.NoResolve {
		return nil
	}
	return []api.Read{
		api.ReadingWith(node.ServiceList, swarm.ServiceListOptions{}),
		api.ReadingWith(node.NodeList, swarm.NodeListOptions{}),
	}
}

// namesByID returns the names of all services and nodes. It leaves out a list that it does not get.
func namesByID(
	ctx context.Context, p *command.Program, node *client.Client, list *command.ListFlags,
) map[string]string {
	ctx, stop := p.ReadAhead(ctx, node, nameReads(node, list)...)
	defer stop()

	names := map[string]string{}
	services, _ := node.ServiceList(ctx, swarm.ServiceListOptions{})
	for _, s := range services {
		names[s.ID] = s.Spec.Name
	}
	nodes, _ := node.NodeList(ctx, swarm.NodeListOptions{})
	for _, n := range nodes {
		names[n.ID] = cmp.Or(n.Spec.Name, n.Description.Hostname)
	}
	return names
}

func indentPredecessors(rows []taskRow) {
	last := ""
	for i := range rows {
		if rows[i].name == last {
			rows[i].name = ` \_ ` + last
			continue
		}
		last = rows[i].name
	}
}

// taskRow has the columns of service ps and node ps; its methods are the fields of --format.
type taskRow struct {
	formatter.HeaderContext
	t          swarm.Task
	name, node string
	trunc      bool
}

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *taskRow) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

func (r *taskRow) ID() string {
	if r.trunc {
		return formatter.TruncateID(r.t.ID)
	}
	return r.t.ID
}

func (r *taskRow) Name() string { return r.name }
func (r *taskRow) Node() string { return r.node }

func (r *taskRow) Image() string {
	image := pointer.Value(r.t.Spec.ContainerSpec).Image
	if r.trunc {
		return shortImage(image)
	}
	return image
}

func (r *taskRow) DesiredState() string { return formatter.PrettyPrint(r.t.DesiredState) }

func (r *taskRow) CurrentState() string {
	age := strings.ToLower(units.HumanDuration(time.Since(r.t.Status.Timestamp)))
	if reason.TaskMessage(&r.t).Code == reason.Unreachable {
		return "Unreachable for " + age
	}
	text := fmt.Sprintf("%s %s ago", formatter.PrettyPrint(r.t.Status.State), age)
	if doing := converge.Preparation(r.t); doing != "" {
		text += " (" + doing + ")"
	}
	return text
}

func (r *taskRow) Error() string {
	text := r.t.Status.Err
	if r.trunc {
		text = formatter.Ellipsis(text, maxTaskError)
	}
	if text == "" {
		return ""
	}
	return `"` + text + `"`
}

// Ports are the task's host-mode ports, with a large range as one entry.
func (r *taskRow) Ports() string {
	var ports []string
	for _, p := range portrange.Fold(r.t.Status.PortStatus.Ports) {
		for _, host := range publishedHosts(r.t.Labels, p.First) {
			ports = append(ports, fmt.Sprintf("%s:%s->%s/%s", host, p.Published(), p.Targets(), p.First.Protocol))
		}
	}
	return strings.Join(ports, ",")
}

// PsAllCommand is the top-level `ps`. Unlike `service ps`, it lists the tasks of the whole swarm if no service is
// named.
func PsAllCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	var all bool
	return &cli.Command{
		Name: "ps", Usage: "List the tasks of the swarm, or those of some services", ArgsUsage: "[SERVICE...]",
		Description: "Without a service it lists the tasks that should run now. With services it also lists earlier " +
			"ones, as `service ps` does. It also accepts a stack, or a service's name in its Compose file.",
		Flags: append(list.Flags("Print only the IDs"), list.TruncFlag(), list.ResolveFlag(),
			flags.Bool(&all, "all,a", "Also list tasks that have ended")),
		Action: p.OnNode(0, func(c *cli.Context, node *client.Client) error {
			if c.Args().Present() {
				return servicesTasks(c.Context, p, node, &list, c.Args().Slice(), composeNames)
			}
			filter := list.Filter.Value()
			if !all && !filter.Contains("desired-state") {
				filter.Add("desired-state", "running")
				filter.Add("desired-state", "ready") // a crashing service's tasks mostly wait in this state
			}

			reads := nameReads(node, &list)
			p.ExpectConnections(len(reads) + 1)
			ctx, stop := p.ReadAhead(c.Context, node, reads...)
			defer stop()

			if err := ResolveNodeFilter(ctx, node, filter); err != nil {
				return err
			}
			tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filter})
			if err != nil {
				return err
			}
			return PrintTasks(ctx, p, node, &list, tasks)
		}),
	}
}

// taskSuffix returns what follows the service in a task's name: its hook, its slot or the ID of its node.
func taskSuffix(t *swarm.Task) string {
	switch {
	case state.IsHook(t):
		return t.Labels[state.LabelHook]
	case t.Slot != 0:
		return fmt.Sprint(t.Slot)
	}
	return t.NodeID
}
