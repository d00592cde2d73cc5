package server

import (
	"cmp"
	"fmt"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Rows contain what the page shows and nothing else. They go only to the page of the same binary, so their fields are
// free to change. Any part of an object may be missing, because the allowlist has filtered it.

const stackLabel = "com.docker.stack.namespace"

type nodeRow struct {
	ID, Name, Role, State, Availability string
	Message, Addr, Reachability         string
	Platform, Engine                    string
	Leader                              bool
	CPUs                                float64
	Memory                              int64 // bytes
	Labels                              map[string]string
	// Data has a sentence for each volume whose data no other node has.
	Data []string `json:",omitempty"`
}

type serviceRow struct {
	ID, Name, Stack, Mode, Image string
	Running, Desired, Completed  uint64
	// Finished are the replicas that have done their work. They are no part of Desired.
	Finished uint64 `json:",omitempty"`
	// RunningImages is shown instead of Image while tasks run other images.
	RunningImages string `json:",omitempty"`
	// StackState is the service's state.LabelStackState.
	StackState string `json:",omitempty"`
	// Replicas is what scale changes; nil if the service cannot be scaled.
	Replicas *uint64
	Updated  int64
	Update   *swarm.UpdateStatus
	// Parallelism and Order say how an update replaces tasks.
	Parallelism uint64
	Order       string
	// PreviousReplicas and PreviousImage are what a rollback would restore.
	PreviousReplicas                    *uint64
	PreviousImage                       string
	CanRollBack                         bool
	MemoryLimit                         int64
	Ports, Volumes                      []string
	Networks, Secrets, Configs, Address []string // IDs, and the virtual IPs
	Labels                              map[string]string
	// Runs is set for a job with a schedule.
	Runs *runsRow `json:",omitempty"`
}

type taskRow struct {
	ID, Service, Node string
	Slot              int
	State, Desired    swarm.TaskState
	Error             string `json:",omitempty"`
	Created, Since    int64
	// Old is set during an update, on tasks with the spec from before it.
	Old bool `json:",omitempty"`
	// Hook is "pre_start" for a hook's task and "run" for a one-off command. Neither is a replica.
	Hook string `json:",omitempty"`
}

type networkRow struct {
	ID, Name, Stack, Driver       string
	Subnets                       []string
	Ingress, Internal, Attachable bool
	// Foreign is set if a deployer may use it, but not change it.
	Foreign bool `json:",omitempty"`
}

// contentRow is a secret or a config, without its value.
type contentRow struct {
	ID, Name, Stack string
	// Original is the name that all versions of it share.
	Original string
	Created  int64
	// Foreign is as in networkRow.
	Foreign bool `json:",omitempty"`
}

// isForeign reports whether the user is a deployer, and an object with these labels is outside its stacks.
func (o *objects) isForeign(labels map[string]string) bool {
	return o.scope != nil && !o.scope.HasStack(labels[stackLabel])
}

func (o *objects) newContentRow(id string, a swarm.Annotations, created time.Time) contentRow {
	original := cmp.Or(a.Labels[state.LabelVersionOf], a.Name)
	return contentRow{id, a.Name, a.Labels[stackLabel], original, millis(created), o.isForeign(a.Labels)}
}

// tables turns the objects into the page's tables. old holds the IDs of the tasks with an outdated spec.
func (o *objects) tables(old map[string]bool) snapshot {
	return snapshot{
		"nodes": tableOf(o.nodes, func(n *swarm.Node) (string, any) {
			row := newNodeRow(n)
			row.Data = health.DataOfNode(n, o.stats)
			return n.ID, row
		}),
		"services": tableOf(o.services, func(s *swarm.Service) (string, any) {
			row := newServiceRow(s)
			row.RunningImages = health.RunningImages(s, o.tasks)
			row.Finished = health.FinishedReplicas(s, o.tasks)
			row.Desired -= row.Finished
			if r, ok := o.runs[s.ID]; ok {
				row.Runs = newRunsRow(s, r, o.tasks)
			}
			return s.ID, row
		}),
		"tasks": tableOf(o.tasks, func(t *swarm.Task) (string, any) {
			shown := t.Status.State
			if reason.TaskMessage(t).Code == reason.Unreachable {
				shown = state.UnreachableMessage
			}
			return t.ID, taskRow{
				ID: t.ID, Service: t.ServiceID, Node: t.NodeID, Slot: t.Slot, State: shown,
				Desired: t.DesiredState, Error: t.Status.Err, Created: millis(t.CreatedAt),
				Since: millis(t.Status.Timestamp), Old: old[t.ID] && !state.IsHook(t), Hook: t.Labels[state.LabelHook],
			}
		}),
		"networks": tableOf(o.networks, func(n *network.Summary) (string, any) {
			row := networkRow{ID: n.ID, Name: n.Name, Stack: n.Labels[stackLabel], Driver: n.Driver,
				Ingress: n.Ingress, Internal: n.Internal, Attachable: n.Attachable, Foreign: o.isForeign(n.Labels)}
			for _, c := range n.IPAM.Config {
				row.Subnets = append(row.Subnets, c.Subnet)
			}
			return n.ID, row
		}),
		"secrets": tableOf(o.secrets, func(s *swarm.Secret) (string, any) {
			return s.ID, o.newContentRow(s.ID, s.Spec.Annotations, s.CreatedAt)
		}),
		"configs": tableOf(o.configs, func(c *swarm.Config) (string, any) {
			return c.ID, o.newContentRow(c.ID, c.Spec.Annotations, c.CreatedAt)
		}),
	}
}

func nodeName(n *swarm.Node) string { return cmp.Or(n.Description.Hostname, n.ID) }

func newNodeRow(n *swarm.Node) nodeRow {
	d, manager := &n.Description, pointer.Value(n.ManagerStatus)
	return nodeRow{
		ID: n.ID, Name: nodeName(n), Role: string(n.Spec.Role), State: string(n.Status.State),
		Availability: string(n.Spec.Availability), Message: n.Status.Message, Addr: n.Status.Addr,
		Reachability: string(manager.Reachability), Leader: manager.Leader,
		Platform: d.Platform.OS + "/" + d.Platform.Architecture, Engine: d.Engine.EngineVersion,
		CPUs: float64(d.Resources.NanoCPUs) / 1e9, Memory: d.Resources.MemoryBytes, Labels: n.Spec.Labels,
	}
}

func newServiceRow(s *swarm.Service) serviceRow {
	task, status := &s.Spec.TaskTemplate, pointer.Value(s.ServiceStatus)
	container := pointer.Value(task.ContainerSpec)
	row := serviceRow{
		ID: s.ID, Name: s.Spec.Name, Stack: s.Spec.Labels[stackLabel], Image: container.Image,
		Running: status.RunningTasks, Desired: status.DesiredTasks, Completed: status.CompletedTasks,
		Updated: millis(s.UpdatedAt), Update: s.UpdateStatus, Parallelism: 1, CanRollBack: s.PreviousSpec != nil,
		PreviousImage: pointer.Value(pointer.Value(s.PreviousSpec).TaskTemplate.ContainerSpec).Image,
		MemoryLimit:   pointer.Value(pointer.Value(task.Resources).Limits).MemoryBytes,
		Labels:        reason.Labeled(s.Spec.Labels), StackState: s.Spec.Labels[state.LabelStackState],
	}
	if u := s.Spec.UpdateConfig; u != nil {
		row.Parallelism, row.Order = u.Parallelism, u.Order
	}
	if state.AutoOrder(&s.Spec, false) {
		row.Order = state.OrderAuto
	}
	switch mode := s.Spec.Mode; {
	case mode.Global != nil:
		row.Mode = "global"
	case mode.GlobalJob != nil:
		row.Mode = "global-job"
	case mode.ReplicatedJob != nil:
		row.Mode = "replicated-job"
	default:
		row.Mode, row.Replicas = "replicated", pointer.Value(mode.Replicated).Replicas
		row.PreviousReplicas = pointer.Value(pointer.Value(s.PreviousSpec).Mode.Replicated).Replicas
	}
	for _, p := range portrange.Fold(s.Endpoint.Ports) {
		row.Ports = append(row.Ports, fmt.Sprintf("%s→%s/%s", p.Published(), p.Targets(), p.First.Protocol))
	}
	for _, vip := range s.Endpoint.VirtualIPs {
		row.Address = append(row.Address, vip.Addr)
	}
	for _, n := range task.Networks {
		row.Networks = append(row.Networks, n.Target)
	}
	for _, m := range container.Mounts {
		if m.Type == mount.TypeVolume || m.Type == mount.TypeCluster {
			row.Volumes = append(row.Volumes, cmp.Or(m.Source, m.Target))
		}
	}
	for _, ref := range container.Secrets {
		row.Secrets = append(row.Secrets, pointer.Value(ref).SecretID)
	}
	for _, ref := range container.Configs {
		row.Configs = append(row.Configs, pointer.Value(ref).ConfigID)
	}
	return row
}

// millis returns a time in milliseconds since 1970, and 0 for the zero time.
func millis(t time.Time) int64 { return max(0, t.UnixMilli()) }
