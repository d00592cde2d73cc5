package project

import (
	"context"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/sched"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

const (
	// askTimeout is how long a node may take to answer, and askedAtOnce how many are asked together.
	askTimeout  = 20 * time.Second
	askedAtOnce = 32
)

// Swarm is what a manager and the nodes have reported about a project's services, volumes and paths.
type Swarm struct {
	// TodaysDefaults is set if the stack has stackdefaults.ProjectPaths, and GetsDevices if it has
	// stackdefaults.Devices.
	TodaysDefaults, GetsDevices bool
	// Level is the swarm's (state.Level), and Paths comes from the stack's record.
	Level int
	Paths map[string]state.PathRecord
	// RemovesLeftovers is set if the user wants the untracked files removed that the checkout lacks.
	RemovesLeftovers bool
	// ForDeployer is set if the user is limited to stacks.
	ForDeployer bool
	// Secrets are the stack's, and Archives reads the files in them.
	Secrets  []swarm.Secret
	Archives Archives
	// OpenTask returns a reader for the files of a service's running task. It may be nil.
	OpenTask func(service string) (TaskFiles, error)
	// Deployed are the stack's services, by name.
	Deployed map[string]swarm.ServiceSpec
	// Volumes has the names of all volumes, each with its state.LabelProjectPath.
	Volumes map[string]string
	// Seeded has the state.LabelSeeded of the stack's volumes that have one.
	Seeded map[string]string
	Nodes  []Node
	// updated has the time of each deployed service's last update.
	updated map[string]time.Time
	// volumeNodes has the name of a node with each volume.
	volumeNodes map[string]string
	// volumeHolders has the names of all nodes with each volume.
	volumeHolders map[string][]string
}

// Node is a node with its answer to Ask. The answer's Tasks has two entries for each service of the project: first for
// the new spec, then for the deployed one.
type Node struct {
	swarm.Node
	state.NodeFindings
	// Silent is why there is no answer.
	Silent error
}

func (n *Node) name() string { return n.Description.Hostname }

// admits reports whether a service's placement allows the node.
func (n *Node) admits(s *swarm.ServiceSpec) bool {
	return sched.Placeable(s.TaskTemplate.Placement)(
		&state.Node{ID: n.ID, Spec: n.Spec, Role: n.Spec.Role, Description: n.Description, Status: n.Status})
}

// checked returns those parts of a task that nodes may have to refuse, and whether it has any.
func checked(t swarm.TaskSpec) (_ swarm.TaskSpec, some bool) {
	c := pointer.Value(t.ContainerSpec)
	out := swarm.TaskSpec{Resources: t.Resources, LogDriver: t.LogDriver, Networks: t.Networks,
		ContainerSpec: &swarm.ContainerSpec{Ulimits: c.Ulimits}}
	for _, m := range c.Mounts {
		if pointer.Value(m.VolumeOptions).DriverConfig != nil {
			out.ContainerSpec.Mounts = append(out.ContainerSpec.Mounts, m)
		}
	}
	return out, len(state.LimitsOf(t.Resources))+len(c.Ulimits)+len(out.ContainerSpec.Mounts) > 0 ||
		pointer.Value(t.LogDriver).Name != "" || state.OwnNetworkOf(&t) != ""
}

// Depends reports whether anything in a project depends on what the nodes have.
func Depends(p *compose.Project) bool {
	return len(p.Binds) > 0 || HasDevices(p) || slices.ContainsFunc(p.Services, func(s compose.Service) bool {
		_, some := checked(s.Spec.TaskTemplate)
		return some || len(state.OptionsNeeded(s.Spec.TaskTemplate.ContainerSpec)) > 0
	})
}

// Reads returns the first requests of Ask if a project Depends on the swarm, to send them ahead.
func Reads(manager *client.Client, p *compose.Project) []api.Read {
	if !Depends(p) {
		return nil
	}

	reads := []api.Read{api.ReadingWith(manager.NodeList, swarm.NodeListOptions{})}
	if len(p.Binds) == 0 {
		return reads
	}
	return append(reads, api.ReadingWith(api.New(manager).Volumes, filters.Args{}),
		api.ReadingWith(manager.SecretList, swarm.SecretListOptions{Filters: stackFilter(p)}))
}

func stackFilter(p *compose.Project) filters.Args {
	return filters.NewArgs(filters.Arg("label", compose.LabelStack+"="+p.Name))
}

// Ask reads the swarm's state from a manager, and asks all nodes.
func Ask(ctx context.Context, manager *client.Client, p *compose.Project) (*Swarm, error) {
	own := api.New(manager)
	s := &Swarm{Deployed: map[string]swarm.ServiceSpec{}, Volumes: map[string]string{}, Seeded: map[string]string{}}
	s.volumeNodes, s.volumeHolders = map[string]string{}, map[string][]string{}
	s.updated = map[string]time.Time{}
	ofStack := stackFilter(p)
	services, err := manager.ServiceList(ctx, swarm.ServiceListOptions{Filters: ofStack})
	if err != nil {
		return nil, err
	}
	for _, one := range services {
		s.Deployed[one.Spec.Name] = one.Spec
		s.updated[one.Spec.Name] = one.UpdatedAt
	}
	if len(p.Binds) > 0 || slices.ContainsFunc(p.Services, hasDevicesAndVolumes) {
		list, err := own.Volumes(ctx, filters.Args{})
		if err != nil {
			return nil, err
		}
		for _, v := range list.Volumes {
			if v.Discarded {
				continue
			}
			s.volumeHolders[v.Name] = append(s.volumeHolders[v.Name], v.Node)
			if len(p.Binds) == 0 {
				continue
			}
			s.volumeNodes[v.Name] = v.Node
			s.Volumes[v.Name] = max(s.Volumes[v.Name], v.Labels[state.LabelProjectPath])
			if seeded := v.Labels[state.LabelSeeded]; seeded != "" && v.Labels[compose.LabelStack] == p.Name {
				s.Seeded[v.Name] = seeded
			}
		}
	}
	if len(p.Binds) > 0 {
		s.Archives = swarmArchives{ctx, own}
		if s.Secrets, err = manager.SecretList(ctx, swarm.SecretListOptions{Filters: ofStack}); err != nil {
			return nil, err
		}
	}
	if err := s.askNodes(ctx, manager, s.question(p)); err != nil {
		return nil, err
	}
	return s, nil
}

// askNodes fills in Nodes.
func (s *Swarm) askNodes(ctx context.Context, manager *client.Client, check state.NodeCheck) error {
	nodes, err := manager.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return err
	}
	own := api.New(manager)
	s.Nodes = make([]Node, len(nodes))
	var all errgroup.Group
	all.SetLimit(askedAtOnce)
	for i, n := range nodes {
		all.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, askTimeout)
			defer cancel()
			found, err := own.CheckNode(ctx, n.ID, check)
			s.Nodes[i] = (Node{n, found, err})
			if api.StatusOf(err) == http.StatusForbidden {
				return err
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// question returns what all nodes are asked about a project.
func (s *Swarm) question(p *compose.Project) (check state.NodeCheck) {
	for _, one := range p.Services {
		wanted, _ := checked(one.Spec.TaskTemplate)
		deployed, _ := checked(s.Deployed[one.Spec.Name].TaskTemplate)
		check.Tasks = append(check.Tasks, wanted, deployed)
		for _, d := range devices.In(one.Spec.Labels) {
			check.Devices = append(check.Devices, d.String())
		}
	}
	for _, b := range p.Binds {
		check.Paths = append(check.Paths, b.Source)
		check.Images = append(check.Images, s.imageOf(p.Service(b.Service)))
		if m := s.deployedMount(p.Service(b.Service), b.Target); m.Type == mount.TypeBind {
			check.Paths = append(check.Paths, m.Source)
		}
	}
	check.Volumes = slices.AppendSeq(s.seededMounts(), maps.Keys(s.Seeded))
	for name, stands := range s.Volumes { // a plain volume matters only if the checkout has files for it, or leaves it
		i := slices.IndexFunc(p.Binds, func(b compose.Bind) bool { return b.Path == stands })
		matters := stands != "" && (i < 0 || isDirWithFiles(p.Binds[i].Source))
		if strings.HasPrefix(name, p.Name+"_") && matters {
			check.Volumes = append(check.Volumes, name)
		}
	}
	slices.Sort(check.Volumes)
	check.Volumes = slices.Compact(check.Volumes)
	slices.Sort(check.Paths)
	check.Paths = slices.Compact(check.Paths)
	slices.Sort(check.Images)
	check.Images = slices.Compact(check.Images)
	return check
}

// seededMounts returns the volumes to which deployed services give a seed. One that started empty lacks the label.
func (s *Swarm) seededMounts() (volumes []string) {
	for _, spec := range s.Deployed {
		for _, m := range pointer.Value(spec.TaskTemplate.ContainerSpec).Mounts {
			if state.IsSeeded(m) && !slices.Contains(volumes, m.Source) {
				volumes = append(volumes, m.Source)
			}
		}
	}
	return volumes
}

// deployedMount returns what the deployed service mounts at a target; it is zero if there is nothing.
func (s *Swarm) deployedMount(service *compose.Service, target string) mount.Mount {
	for _, m := range pointer.Value(s.Deployed[service.Spec.Name].TaskTemplate.ContainerSpec).Mounts {
		if path.Clean(m.Target) == path.Clean(target) {
			return m
		}
	}
	return mount.Mount{}
}

// nodeWithPath returns a node that has a path, or nil.
func (s *Swarm) nodeWithPath(source string) *Node {
	for i, n := range s.Nodes {
		if n.Paths[source].Exists {
			return &s.Nodes[i]
		}
	}
	return nil
}

// nodeWithFiles is nodeWithPath, except that an empty directory does not count.
func (s *Swarm) nodeWithFiles(source string) *Node {
	for i, n := range s.Nodes {
		if has := n.Paths[source]; has.Exists && !has.Empty {
			return &s.Nodes[i]
		}
	}
	return nil
}
