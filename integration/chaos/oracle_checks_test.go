package chaos

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// replicas has the services of oracleFile.
var replicas = map[string]int{"web": 2, "api": 1, "cache": 1, "site": 1}

// printSight prints a task's sight as lines of NAME=VALUE.
const printSight = `env | grep ^APP_
for file in $(find -L /app /run/secrets -type f 2>/dev/null); do echo "$file=$(cat $file)"; done`

// taskIDs returns the tasks of each service that are meant to run, sorted.
func (o *oracle) taskIDs() map[string][]string {
	all := map[string][]string{}
	services, err := o.node.ServiceList(o.t.Context(), swarm.ServiceListOptions{})
	check(o.t, err)

	for _, s := range services {
		tasks, err := o.node.TaskList(o.t.Context(), swarm.TaskListOptions{Filters: filters.NewArgs(
			filters.Arg("service", s.ID), filters.Arg("desired-state", "running"))})
		check(o.t, err)

		name := strings.TrimPrefix(s.Spec.Name, "shop_")
		for _, task := range tasks {
			all[name] = append(all[name], task.ID)
		}
		slices.Sort(all[name])
	}
	return all
}

// checkTasks compares what each task sees with the record. It does not wait: the command has said that it is done.
func (o *oracle) checkTasks(when string) {
	o.t.Helper()
	tasks := o.taskIDs()
	for _, service := range slices.Sorted(maps.Keys(replicas)) {
		if got, want := len(tasks[service]), replicas[service]; got != want {
			o.t.Errorf("%s, %s has %d tasks, want %d", when, service, got, want)
		}

		for _, id := range tasks[service] {
			if diff := cmp.Diff(o.sights[service], o.sightOf(id)); diff != "" {
				o.t.Errorf("%s, a task of %s sees something else (-want +got):\n%s", when, service, diff)
			}
		}
	}

	if o.t.Failed() {
		o.t.FailNow()
	}
}

func (o *oracle) sightOf(task string) sight {
	o.t.Helper()
	seen := sight{}
	for line := range strings.Lines(o.On(o.t, 1, "exec", task, "sh", "-c", printSight)) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		seen[name] = value
	}
	return seen
}

// history returns the stack's deploys, by rising numbers.
func (o *oracle) history() []state.Deploy {
	deploys, err := api.New(o.node).Deploys(o.t.Context(), "shop")
	check(o.t, err)
	slices.SortFunc(deploys, func(a, b state.Deploy) int { return a.Number - b.Number })
	return deploys
}

// objects describes all that a refused deploy has to leave alone.
func (o *oracle) objects() map[string]string {
	ctx := o.t.Context()
	history := o.history()
	all := map[string]string{"last deploy": fmt.Sprint(history[len(history)-1].Number)}

	services, err := o.node.ServiceList(ctx, swarm.ServiceListOptions{})
	check(o.t, err)
	for _, s := range services {
		all["service "+s.Spec.Name] = string(encode(o.t, s.Spec))
	}

	secrets, err := o.node.SecretList(ctx, swarm.SecretListOptions{})
	check(o.t, err)
	for _, s := range secrets {
		all["secret "+s.Spec.Name] = s.ID
	}

	configs, err := o.node.ConfigList(ctx, swarm.ConfigListOptions{})
	check(o.t, err)
	for _, c := range configs {
		all["config "+c.Spec.Name] = c.ID
	}

	for service, ids := range o.taskIDs() {
		all["tasks of "+service] = strings.Join(ids, " ")
	}
	return all
}

func (o *oracle) checkObjects(before map[string]string) {
	o.t.Helper()
	if diff := cmp.Diff(before, o.objects()); diff != "" {
		o.t.Fatalf("a refused deploy has changed the swarm (-before +after):\n%s", diff)
	}
}
