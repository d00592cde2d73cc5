package service

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/klauspost/compress/gzhttp"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// Requests to the containers of tasks, on whatever node they run. The managers forward them.

// runningTask is a task whose container can be reached.
type runningTask struct {
	id, name string // name is like "web.2"
}

// taskContainer is the name of the task's container in these requests.
const taskContainer = "task"

// engineConnections is how many connections a TaskEngine needs: one for requests, and one for a command's streams.
const engineConnections = 2

// findReplicas returns the service of a name such as "web" or "web.2", and what follows the service's own name.
func findReplicas(ctx context.Context, node *client.Client, name string) (_ swarm.Service, place string, _ error) {
	service, _, err := node.ServiceInspectWithRaw(ctx, name, swarm.ServiceInspectOptions{})
	if at := strings.LastIndexByte(name, '.'); errdefs.IsNotFound(err) && at > 0 {
		place = name[at+1:]
		service, _, err = node.ServiceInspectWithRaw(ctx, name[:at], swarm.ServiceInspectOptions{})
	}
	return service, place, err
}

// notRunningError is the error of runningTasks for a service that has no running task of that name.
type notRunningError struct{ error }

// findTasks is runningTasks for a name that the user has typed, which may be a service's name in its Compose file. It
// also returns the name by which runningTasks finds them.
func findTasks(
	ctx context.Context, p *command.Program, node *client.Client, typed string,
) (_ []runningTask, name string, _ error) {
	lookups := nameLookups(node, typed)
	p.ExpectConnections(len(lookups) + engineConnections)
	ctx, stop := p.ReadAhead(ctx, node, lookups...)
	defer stop()

	name, err := NamesHere(p, node).guessing().Full(ctx, typed)
	if err != nil {
		return nil, typed, err
	}

	tasks, err := runningTasks(ctx, node, name)
	return tasks, name, err
}

// runningTasks finds the running tasks of a name, sorted by slot: all tasks of a service ("web"), one of them ("web.2",
// or "web.NODE" for a global service), or a task by its ID.
func runningTasks(ctx context.Context, node *client.Client, name string) ([]runningTask, error) {
	service, place, err := findReplicas(ctx, node, name)
	if errdefs.IsNotFound(err) {
		task, _, err := node.TaskInspectWithRaw(ctx, name)
		if errdefs.IsNotFound(err) {
			return nil, suggestService(ctx, node, strings.TrimSuffix(name, "."+place),
				&noSuchServiceError{"no such service or task: " + name})
		}
		return []runningTask{{task.ID, task.ID}}, err
	}
	if err != nil {
		return nil, err
	}
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filters.NewArgs(
		filters.Arg("service", service.ID), filters.Arg("desired-state", "running"),
	)})
	if err != nil {
		return nil, err
	}
	hasTasks := len(tasks) > 0
	tasks = slices.DeleteFunc(tasks, func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning })
	slices.SortFunc(tasks, func(a, b swarm.Task) int {
		return cmp.Or(cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.ID, b.ID))
	})
	hosts := map[string]string{}
	var found []runningTask
	for _, t := range tasks {
		suffix := strconv.Itoa(t.Slot)
		if t.Slot == 0 {
			suffix = hosts[t.NodeID]
			if suffix == "" {
				n, _, err := node.NodeInspectWithRaw(ctx, t.NodeID)
				if err != nil {
					return nil, err
				}
				suffix = cmp.Or(n.Description.Hostname, t.NodeID)
				hosts[t.NodeID] = suffix
			}
		}
		if place == "" || place == suffix || place == t.NodeID {
			found = append(found, runningTask{t.ID, service.Spec.Name + "." + suffix})
		}
	}
	if len(found) == 0 && service.Spec.Labels[state.LabelStackState] == state.StackStopped {
		return nil, notRunningError{fmt.Errorf("stack %s is stopped: start it with `meshswarm stack start %[1]s`, or "+
			"run a command in a new task with `meshswarm run %s COMMAND`", service.Spec.Labels[state.LabelStack],
			service.Spec.Name)}
	}
	if len(found) > 0 {
		return found, nil
	}

	err = fmt.Errorf("no task of %s is running: see `meshswarm service ps %s`", name, service.Spec.Name)
	stack := service.Spec.Labels[state.LabelStack]
	if service.Spec.Labels[state.LabelStackState] == state.StackAsleep {
		err = fmt.Errorf("stack %s is asleep: wake it with `meshswarm stack start %[1]s`", stack)
	}
	isStarting := hasTasks && len(tasks) == 0
	if MaySleep(service) || (isStarting && stack != "") {
		err = asleepError{err, stack}
	}
	return nil, notRunningError{err}
}

// TaskEngine returns a client of the engine that runs a task, for that task's container only.
func TaskEngine(p *command.Program, taskID string) (*client.Client, error) {
	node, err := p.Client()
	if err != nil {
		return nil, err
	}
	dial := node.Dialer()
	transport := &http.Transport{ // the client's own would take the node for the proxy of HTTP_PROXY
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		IdleConnTimeout:    30 * time.Second,
		DisableCompression: true,
		ReadBufferSize:     64 << 10,
	}
	web := &http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}
	engine, err := client.NewClientWithOpts(
		client.WithHost(api.New(node).TaskEngine(taskID)), client.WithHTTPClient(web),
		client.WithAPIVersionNegotiation(), client.WithUserAgent("meshswarm/"+command.Version),
	)

	// Compression pays only between machines. The client must find its dialer before the transport is wrapped.
	if !strings.HasPrefix(p.Address(), "unix://") {
		web.Transport = gzhttp.Transport(web.Transport)
	}
	return engine, err
}

// maxTaskRequests is how many tasks are queried at once.
const maxTaskRequests = 32

// queryTasks queries the engine of each task. It prints errors, and continues with the other tasks. The answers are in
// the order of the tasks; those of failed queries are nil.
func queryTasks[T any](ctx context.Context, p *command.Program, tasks []runningTask,
	question func(ctx context.Context, engine *client.Client) (*T, error)) ([]*T, error) {
	answers, errs := make([]*T, len(tasks)), make([]error, len(tasks))
	var g errgroup.Group
	g.SetLimit(maxTaskRequests)
	for i, t := range tasks {
		g.Go(func() error {
			engine, err := TaskEngine(p, t.id)
			if err == nil {
				answers[i], err = question(ctx, engine)
				_ = engine.Close()
			}
			errs[i] = err
			return nil
		})
	}
	_ = g.Wait()
	failed := 0
	for i, err := range errs {
		if err != nil {
			failed++
			fmt.Fprintf(p.Err, "%s: %v\n", tasks[i].name, err)
		}
	}
	if failed == len(tasks) {
		return nil, cmp.Or(ctx.Err(), error(&command.StatusError{Code: 1}))
	}
	return answers, nil
}
