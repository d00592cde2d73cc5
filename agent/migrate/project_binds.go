package migrate

import (
	"os"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/projectfiles"
)

// recordProjectBinds gives state.LabelProjectBinds to the services that `meshswarm deploy` of 0.6 has deployed, so that
// the backup includes their projects' paths. It is a label of the service, so no task is replaced.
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

		p := findProject(stack, services, history, hostNames(v))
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
	stack string
	// dirs are the directories on nodes that a deploy has recorded.
	dirs []string
	// isRemote is set if the stack looks like one that was deployed from a laptop.
	isRemote bool
}

// findProject looks for the project's directory among those that contain the stack's bind mounts.
func findProject(stack string, services []*state.Service, history []*state.Deploy, hosts []string) project {
	origins := map[string]bool{}
	for _, d := range history {
		origins[d.Origin] = true
	}

	p := project{stack: stack}
	sendsFiles, followsEdits := false, false
	for _, s := range services {
		c := s.Spec.TaskTemplate.ContainerSpec
		if c == nil {
			continue
		}

		isSent := func(m mount.Mount) bool { return state.ProjectPath(m) != "" }
		if slices.ContainsFunc(c.Mounts, isSent) || slices.ContainsFunc(c.Secrets, state.IsArchive) {
			sendsFiles = true
		}
		followsEdits = followsEdits || c.Labels[projectfiles.LabelBoundFiles] != ""

		for _, m := range state.Binds(c) {
			for dir := m.Source; dir != path.Dir(dir); dir = path.Dir(dir) {
				isOrigin := func(host string) bool { return origins[state.DeployOrigin(host, dir)] }
				if slices.ContainsFunc(hosts, isOrigin) {
					p.dirs = append(p.dirs, dir)
				}
			}
		}
	}

	p.isRemote = sendsFiles && !followsEdits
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

// machineDirs matches the paths at which a project is unlikely: the system's directories, and other disks.
var machineDirs = lazyregexp.New(
	`^/((bin|boot|dev|etc|lib[^/]*|media|mnt|proc|run|sbin|sys|tmp|usr|var/(cache|lib/docker|log|run|tmp))(/.*)?)?$`)

// owns reports whether a bind mount's source is a path of the project. Without a record of the directory, a path that
// tasks write to counts in case of doubt: at worst, the backup has more than it needs until the next deploy.
func (p project) owns(c *swarm.ContainerSpec, m mount.Mount) bool {
	isFollowed := strings.Contains(","+c.Labels[projectfiles.LabelBoundFiles], ","+path.Clean(m.Target)+"=")

	switch {
	case isFollowed:
		return true
	case len(p.dirs) > 0:
		return slices.ContainsFunc(p.dirs, func(dir string) bool { return state.IsWithin(m.Source, dir) })
	case p.isRemote:
		return false
	case strings.Contains(strings.ToLower(m.Source)+"/", "/"+strings.ToLower(p.stack)+"/"):
		return true // stacks are named after their directories
	}
	return !m.ReadOnly && !machineDirs.MatchString(m.Source)
}
