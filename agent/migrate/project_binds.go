package migrate

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// recordProjectBinds gives state.LabelProjectBinds to the services that `meshswarm deploy` of 0.6 has deployed, so that
// the backup includes the paths that they only read. It is a label of the service, so no task is replaced.
func recordProjectBinds(v state.View) (ops []state.Op) {
	stacks := map[string][]*state.Service{}
	for _, s := range v.Services() {
		if stack := s.Spec.Labels[state.LabelStack]; stack != "" && !s.PendingDelete {
			stacks[stack] = append(stacks[stack], s)
		}
	}

	for stack, services := range stacks {
		history := v.Deploys(stack)
		if len(history) == 0 || !slices.ContainsFunc(services, lacksRecord) {
			continue
		}

		p := findProject(services, history, hostNames(v))
		for _, s := range services {
			if lacksRecord(s) {
				ops = append(ops, p.record(s)...)
			}
		}
	}
	return ops
}

func lacksRecord(s *state.Service) bool {
	_, isRecorded := s.Spec.Labels[state.LabelProjectBinds]
	return !isRecorded && len(state.Binds(s.Spec.TaskTemplate.ContainerSpec)) > 0
}

// hostNames returns what the nodes' machines may call themselves. A node's name can differ from that, and the leader
// knows only its own machine's.
func hostNames(v state.View) []string {
	own, _ := os.Hostname()
	names := []string{own}
	for _, n := range v.Nodes() {
		names = append(names, n.Description.Hostname)
	}
	return names
}

// project is what is known of the directory from which a stack was deployed.
type project struct {
	// dirs are the directories on nodes that a deploy has recorded.
	dirs []string
}

// findProject looks for the project's directory among those that contain the stack's bind mounts.
func findProject(services []*state.Service, history []*state.Deploy, hosts []string) project {
	origins := map[string]bool{}
	for _, d := range history {
		origins[d.Origin] = true
	}

	var p project
	for _, s := range services {
		for _, m := range state.Binds(s.Spec.TaskTemplate.ContainerSpec) {
			for dir := m.Source; dir != path.Dir(dir); dir = path.Dir(dir) {
				isOrigin := func(host string) bool { return origins[state.DeployOrigin(host, dir)] }
				if slices.ContainsFunc(hosts, isOrigin) {
					p.dirs = append(p.dirs, dir)
				}
			}
		}
	}

	return p
}

// record returns the update that labels a service, if it needs a label.
func (p project) record(old *state.Service) []state.Op {
	s := old.Clone()
	state.SetProjectBinds(&s.Spec, p.sources(&s.Spec))
	if s.PreviousSpec != nil { // for a rollback
		state.SetProjectBinds(s.PreviousSpec, p.sources(s.PreviousSpec))
	}

	replacesTasks := !state.SameJSON(s.Revision(), old.Revision())
	if lacksRecord(s) || replacesTasks {
		return nil
	}
	return []state.Op{update(s)}
}

func (p project) sources(spec *swarm.ServiceSpec) (sources []string) {
	c := spec.TaskTemplate.ContainerSpec
	for _, m := range state.Binds(c) {
		if !state.IsLogin(m.Source) && !strings.Contains(m.Source, "{{") && p.owns(c, m) {
			sources = append(sources, m.Source)
		}
	}
	return sources
}

// owns reports whether a deploy has recorded that a bind mount's source is a path of the project.
func (p project) owns(c *swarm.ContainerSpec, m mount.Mount) bool {
	isFollowed := strings.Contains(","+c.Labels[projectfiles.LabelBoundFiles], ","+path.Clean(m.Target)+"=")
	return isFollowed || slices.ContainsFunc(p.dirs, func(dir string) bool { return state.IsWithin(m.Source, dir) })
}
