package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// dependencies reads depends_on, and sorts the services so that each comes after its dependencies.
func (l *load) dependencies() {
	for i := range l.stack.Services {
		s := &l.stack.Services[i]
		at := []string{"services", s.Key, "depends_on"}
		on := l.project.Services[s.Key].DependsOn
		for _, key := range slices.Sorted(maps.Keys(on)) {
			d := on[key]
			if l.stack.Service(key) == nil {
				if d.Required {
					l.errorAt(at, "%s depends on %s, which is not in the files or in a profile that is "+
						"not enabled", l.subject(at), key)
				}
				continue
			}
			if state.Scheduled(&l.stack.Service(key).Spec) {
				l.errorAt(at, "%s depends on job %s, which a deploy does not run: for a step before the "+
					"service, write pre_start", l.subject(at), key)
			}
			if d.Restart {
				l.noteNoEffect(at, "depends_on.%s.restart has no effect in a swarm: tasks are not restarted when a "+
					"dependency is updated", key)
			}
			s.After = append(s.After, Dependency{Service: key, Condition: d.Condition, Required: d.Required})
			if d.Condition == Completed {
				l.checkCompletes(s.Key, l.stack.Service(key))
			}
		}
	}
	l.sortServices()
}

// checkCompletes makes sure that s can complete, because the service named waits depends on its completion. Swarm's
// default would restart s forever, so a missing restart policy becomes on-failure, and a policy that always restarts is
// an error.
func (l *load) checkCompletes(waits string, s *Service) {
	mode := s.Spec.Mode
	if mode.ReplicatedJob != nil || mode.GlobalJob != nil {
		return
	}
	task := &s.Spec.TaskTemplate
	if task.RestartPolicy == nil {
		task.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}
	}
	switch task.RestartPolicy.Condition {
	case swarm.RestartPolicyConditionAny, "":
		l.errorAt([]string{"services", s.Key, "restart"}, "service %s waits until %s has completed, but that service "+
			"restarts whenever it exits: give it `restart: on-failure`", waits, s.Key)
	}
}

// sortServices sorts the services by their dependencies, then by key.
func (l *load) sortServices() {
	var sorted []Service
	done := map[string]bool{}
	var path []string
	var visit func(key string)
	visit = func(key string) {
		if slices.Contains(path, key) {
			cycle := append(slices.Clone(path[slices.Index(path, key):]), key)
			l.errorAt([]string{"services", key, "depends_on"}, "services depend on one another in a cycle: %s",
				strings.Join(cycle, " → "))
			return
		}
		if done[key] {
			return
		}
		done[key] = true
		path = append(path, key)
		s := l.stack.Service(key)
		for _, d := range s.After {
			visit(d.Service)
		}
		path = path[:len(path)-1]
		sorted = append(sorted, *s)
	}
	for _, s := range l.stack.Services {
		visit(s.Key)
	}
	l.stack.Services = sorted
}
