package project

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/service"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

// noPath is the kind of obstacle of a bind mount. Its name is the target.
const noPath state.ObstacleKind = "path"

// reportObstacles reports the services that none of their nodes could start. That is an error if waiting cannot help,
// the service is to have tasks, and it is not deployed with the same fault already.
func (a *adapter) reportObstacles() {
	for i := range a.Services {
		s := &a.Services[i]
		service.LimitDirectoryCreation(&s.Spec)
		a.warnOfIgnored(s)
		var nodes []Node
		var found [][]state.Obstacle
		sure := true
		for _, n := range a.swarm.Nodes {
			if !n.admits(&s.Spec) {
				continue
			}
			obstacles := n.describedObstacles(s.Spec.TaskTemplate)
			if a.hasAnswered(&n) {
				obstacles = slices.Concat(n.Tasks[2*i], obstacles, a.missingPaths(s, &n))
			} else if len(obstacles) == 0 {
				sure = false
				continue
			}
			nodes, found = append(nodes, n), append(found, obstacles)
		}
		var told []state.Obstacle
		for j, n := range nodes { // a ulimit keeps no task from starting
			found[j] = slices.DeleteFunc(found[j], func(o state.Obstacle) bool {
				if o.Kind == state.LacksUlimit && !has(told, o) {
					told = append(told, o)
					a.Warnings = append(a.Warnings, fmt.Sprintf("%sservice %s: node %s lowers this ulimit to its "+
						"own: write `%s: %d`, or raise the limit on the node",
						a.At(s.Key, "ulimits."+o.Name, "ulimits"), s.Key, n.name(), o.Name, o.Most))
				}
				return o.Kind == state.LacksUlimit
			})
		}
		if slices.ContainsFunc(found, func(all []state.Obstacle) bool { return len(all) == 0 }) {
			continue
		}
		for j, n := range nodes {
			for _, o := range found[j] {
				if has(told, o) {
					continue
				}
				told = append(told, o)
				who := "no node"
				everywhere := !slices.ContainsFunc(found, func(all []state.Obstacle) bool { return !has(all, o) })
				if !everywhere {
					who = "no node that suits it otherwise"
				} else if !sure {
					who = "no node that answers"
				}
				text, lasting := a.describe(s, o, who, &n)
				hopeless := lasting && everywhere && sure
				if hopeless && a.wantsTasks(s) && !has(a.deployedObstacles(i, &n), o) {
					a.errs = append(a.errs, errors.New(text))
				} else {
					a.Warnings = append(a.Warnings, text)
				}
			}
		}
	}
}

func (a *adapter) hasAnswered(n *Node) bool { return len(n.Tasks) == 2*len(a.Services) }

// deployedObstacles returns the obstacles that the deployed version of service i has on a node.
func (a *adapter) deployedObstacles(i int, n *Node) []state.Obstacle {
	all := n.describedObstacles(a.swarm.Deployed[a.Services[i].Spec.Name].TaskTemplate)
	if a.hasAnswered(n) {
		all = append(all, n.Tasks[2*i+1]...)
	}
	return all
}

// wantsTasks reports whether a service will have replicas. If the files set no number, it keeps the deployed one.
func (a *adapter) wantsTasks(s *compose.Service) bool {
	if s.Spec.Mode.Replicated == nil {
		return true
	}
	deployed := pointer.Value(a.swarm.Deployed[s.Spec.Name].Mode.Replicated)
	replicas := cmp.Or(s.Spec.Mode.Replicated.Replicas, deployed.Replicas)
	return replicas == nil || *replicas > 0
}

func has(all []state.Obstacle, o state.Obstacle) bool {
	return slices.ContainsFunc(all, func(x state.Obstacle) bool { return x.Kind == o.Kind && x.Name == o.Name })
}

// missingPaths returns the bind mounts of a service whose sources a node neither has nor would create.
func (a *adapter) missingPaths(s *compose.Service, n *Node) (all []state.Obstacle) {
	for _, m := range s.Spec.TaskTemplate.ContainerSpec.Mounts {
		if a.isLaptopPath(m) {
			continue // package compose refuses it, with other advice
		}
		found, asked := n.Paths[m.Source]
		creates := m.BindOptions != nil && m.BindOptions.CreateMountpoint && found.Creatable
		lacksSource := asked && !found.Exists && !creates
		if m.Type == mount.TypeBind && lacksSource && !strings.Contains(m.Target, "{{") {
			all = append(all, state.Obstacle{Kind: noPath, Name: m.Target})
		}
	}
	return all
}

// isLaptopPath reports whether a mount has a path of macOS or Windows, which the files do not declare to be a node's.
func (a *adapter) isLaptopPath(m mount.Mount) bool {
	_, err := a.Machine.CheckMount(m)
	return err != nil && !slices.ContainsFunc(a.Binds, func(b compose.Bind) bool {
		return b.Source == m.Source && b.As == compose.MountNode
	})
}

// limitKeys are the keys that set each kind of limit.
var limitKeys = map[state.Limit][]string{
	state.LimitCPU:    {"cpus", "deploy.resources.limits.cpus"},
	state.LimitMemory: {"mem_limit", "deploy.resources.limits.memory"},
	state.LimitPids:   {"pids_limit", "deploy.resources.limits.pids"},
}

// describe returns a message with an obstacle's position in the files, its cause and its remedy. lasting is set if
// waiting is unlikely to help. n is a node that has the obstacle.
func (a *adapter) describe(s *compose.Service, o state.Obstacle, who string, n *Node) (text string, lasting bool) {
	var keys []string
	switch o.Kind {
	case noPath:
		return a.describePath(s, o.Name, who, n)
	case noOption:
		return a.describeGap(s, state.MissingOption(o.Name), who), true
	case state.LacksLimit:
		keys = limitKeys[state.Limit(o.Name)]
		text = fmt.Sprintf("can enforce the %s limit: remove it (`meshswarm doctor` on node %s says what is missing "+
			"there)",
			o.Name, n.name())
	case state.LacksLogDriver:
		keys, text = []string{"logging.driver", "logging"}, fmt.Sprintf("has the log driver %s: write `driver: "+
			"json-file` without options, or remove logging; `meshswarm logs` then shows the output", o.Name)
	case state.LacksVolumeDriver:
		keys, text = []string{"volumes"}, fmt.Sprintf("has the volume driver %s yet: install it, or remove driver "+
			"from the volume", o.Name)
	case state.LacksVolumeOptions:
		keys, text = []string{"volumes"}, fmt.Sprintf("can mount the file system of volume %s: remove its "+
			"driver_opts, or mount it on the nodes and write that path in place of the volume's name", o.Name)
	case state.LacksBridge:
		keys, text = []string{"network_mode"}, "has bridge networks: remove network_mode"
	default:
		text = fmt.Sprintf("supports its %s %s", o.Kind, o.Name)
	}
	return fmt.Sprintf("%sservice %s: %s %s", a.At(s.Key, keys...), s.Key, who, text), o.Kind != state.LacksVolumeDriver
}

func (a *adapter) describePath(s *compose.Service, target, who string, n *Node) (text string, lasting bool) {
	i := slices.IndexFunc(a.Binds, func(b compose.Bind) bool { return b.Service == s.Key && b.Target == target })
	b := a.Binds[i]
	deployed := a.swarm.deployedMount(s, target)
	source := b.Source
	a.replaceMount(b, func(m *mount.Mount) { source = m.Source })
	remedy := "create it on a node"
	switch name := path.Base(source); {
	case name == "docker.sock" || name == "podman.sock":
		lasting = deployed.Source != source
		remedy = fmt.Sprintf("for the swarm's API, write `- %s:/run/meshswarm`, and set DOCKER_HOST to "+
			"unix:///run/meshswarm/%s; in place of a proxy that reads labels, give the services x-web",
			path.Dir(n.Socket), path.Base(n.Socket))
	case strings.HasSuffix(name, ".sock"), strings.HasPrefix(source, "/dev/"):
	case isFile(b.Source) && !b.ReadOnly:
		remedy += ", or start a volume with your local copy with " + line(b, compose.MountCopy)
	case isFile(b.Source), b.ReadOnly && isDir(b.Source):
		remedy += ", or send your local copy with " + line(b, compose.MountSend)
	case !b.ReadOnly:
		remedy += ", or keep the data in a volume with " + line(b, compose.MountVolume)
	}
	waits := ", and its tasks are rejected until one has"
	if a.followsBinds(s) {
		waits = ", and its tasks wait until one has"
	}
	if lasting || !a.wantsTasks(s) {
		waits = ""
	}
	return fmt.Sprintf("%sservice %s: %s has %s%s: %s", b.At, s.Key, who, source, waits, remedy), lasting
}
