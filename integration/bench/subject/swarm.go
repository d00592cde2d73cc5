package subject

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/bench/harness"
	"github.com/meshswarm/meshswarm/integration/bench/peers"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// Swarm has two nodes, one on each host: "one", a manager, and "two", a worker.
type Swarm struct {
	bed     *harness.Bed
	program string
	engine  Engine
	nodes   [2]*harness.Process
	// Agents are the IDs of the processes that do the nodes' work.
	Agents [2]int
	api    *client.Client
	two    harness.Space
	// moved has the names of volumes on node two, by their sizes.
	moved map[int64]string
}

// Engine is where the nodes run containers.
type Engine string

const (
	// Docker is the machine's engine, which the nodes share.
	Docker Engine = "docker"
	// Builtin gives each node its own images and volumes. It does not have the image that Run needs.
	Builtin Engine = "builtin"
)

const startLimit = 60 * time.Second

// network is the overlay network of all tasks.
const network = "bench"

// Start starts the nodes with program, the path of a meshswarm.
func Start(ctx context.Context, h *peers.Hosts, program string, engine Engine) (*Swarm, error) {
	s := &Swarm{bed: h.Bed, program: program, engine: engine, two: h.Two, moved: map[int64]string{}}
	var err error
	if err := s.up(ctx, 0, h.One, "one", peers.AddrOne, ""); err != nil {
		return nil, err
	}
	if s.api, err = client.NewClientWithOpts(client.WithHost("unix://"+s.socket("one")),
		client.WithAPIVersionNegotiation()); err != nil {
		return nil, err
	}
	h.Bed.Defer(s.api.Close)
	token, err := s.command(ctx, "one", nil, "join-token", "-q", "worker")
	if err != nil {
		return nil, err
	}
	if err := s.up(ctx, 1, h.Two, "two", peers.AddrTwo, token); err != nil {
		return nil, err
	}
	h.Bed.Defer(s.removeAll)
	_, err = s.api.NetworkCreate(ctx, network, networkOptions)
	return s, err
}

// removeAll removes the services, and waits until there are no more tasks: a node that has ended leaves its containers
// until its next start.
func (s *Swarm) removeAll() error {
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	services, err := s.api.ServiceList(ctx, swarm.ServiceListOptions{})
	if err != nil {
		return err
	}
	for _, one := range services {
		if err := s.api.ServiceRemove(ctx, one.ID); err != nil {
			return err
		}
	}
	for {
		tasks, err := s.api.TaskList(ctx, swarm.TaskListOptions{})
		if err != nil || len(tasks) == 0 {
			return err
		}
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("%d tasks are left", len(tasks))
		}
	}
}

func (s *Swarm) socket(node string) string { return filepath.Join(s.bed.Dir, node+".sock") }

// up starts a node, and waits until it is ready. Its tasks end when the bed is closed.
func (s *Swarm) up(ctx context.Context, i int, in harness.Space, name, addr, token string) error {
	args := []string{"up", "--data-dir", filepath.Join(s.bed.Dir, name), "--socket", s.socket(name), "--hostname", name,
		"--listen-addr", addr, "--runtime", string(s.engine)}
	if token != "" {
		args = append(args, "--join", peers.AddrOne, "--token-file", "-")
	}
	cmd := s.bed.Command(context.Background(), in, s.program, args...)
	cmd.Stdin = strings.NewReader(token)
	p, err := s.bed.StartWith(cmd, "node-"+name)
	if err != nil {
		return err
	}
	s.nodes[i] = p
	s.bed.Defer(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), startLimit)
		defer cancel()
		_, err := s.command(ctx, name, nil, "down")
		return err
	})
	err = p.Await(ctx, startLimit, func() error {
		out, err := s.command(ctx, "one", nil, "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
		if err == nil && !strings.Contains(out, name+" Ready") {
			err = fmt.Errorf("node ls: %s", out)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("node %s: %w", name, err)
	}
	children, err := harness.Children(p.Pid)
	if err != nil {
		return err
	}
	if len(children) == 0 {
		return fmt.Errorf("node %s has no agent process", name)
	}
	s.Agents[i] = children[0]
	return nil
}

// Task is the only task of a service.
type Task struct {
	Service string
	// Space is the task's network namespace.
	Space harness.Space
	// VIP is the service's address in the network.
	VIP string
}

// Run creates a service with one task on a node and published TCP ports (published port: the task's port), and waits
// until the task runs. The ports among inHostMode bypass the routing mesh. No program listens in the task yet.
func (s *Swarm) Run(ctx context.Context, name, node string, ports map[uint32]uint32,
	inHostMode ...uint32) (Task, error) {
	grace, one := time.Duration(0), uint64(1)
	spec := swarm.ServiceSpec{
		Name: name,
		TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: ImageName, StopGracePeriod: &grace},
			Networks:      []swarm.NetworkAttachmentConfig{{Target: network}},
			Placement:     &swarm.Placement{Constraints: []string{"node.hostname==" + node}},
		},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &one}},
		EndpointSpec: &swarm.EndpointSpec{},
	}
	for published, target := range ports {
		mode := swarm.PortConfigPublishModeIngress
		if slices.Contains(inHostMode, published) {
			mode = swarm.PortConfigPublishModeHost
		}
		spec.EndpointSpec.Ports = append(spec.EndpointSpec.Ports, swarm.PortConfig{
			Protocol: swarm.PortConfigProtocolTCP, PublishedPort: published, TargetPort: target, PublishMode: mode,
		})
	}
	made, err := s.api.ServiceCreate(ctx, spec, swarm.ServiceCreateOptions{})
	if err != nil {
		return Task{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, startLimit, errors.New("it does not run"))
	defer cancel()
	for {
		t, err := s.look(ctx, made.ID)
		if err == nil {
			t.Service = made.ID
			return t, nil
		}
		if ctxtime.Sleep(ctx, 50*time.Millisecond) != nil {
			return Task{}, fmt.Errorf("service %s: %w: %w", name, context.Cause(ctx), err)
		}
	}
}

// SetEgress gives a task's service an egress list.
func (s *Swarm) SetEgress(ctx context.Context, t Task, list string) error {
	_, err := s.command(ctx, "one", nil, "service", "update", "--label-add", "meshswarm.egress="+list, t.Service)
	return err
}

// look returns the running task of a service.
func (s *Swarm) look(ctx context.Context, id string) (Task, error) {
	service, _, err := s.api.ServiceInspectWithRaw(ctx, id, swarm.ServiceInspectOptions{})
	if err != nil {
		return Task{}, err
	}
	tasks, err := s.api.TaskList(ctx, swarm.TaskListOptions{Filters: ofService(id)})
	if err != nil {
		return Task{}, err
	}
	for _, t := range tasks {
		if t.Status.State != swarm.TaskStateRunning || t.Status.ContainerStatus == nil ||
			t.Status.ContainerStatus.PID == 0 {
			return Task{}, fmt.Errorf("its task is %s %s", t.Status.State, t.Status.Err)
		}
		for _, net := range t.NetworksAttachments {
			if net.Network.Spec.Name != network {
				continue
			}
			for _, vip := range service.Endpoint.VirtualIPs {
				if addr, _, ok := strings.Cut(vip.Addr, "/"); ok && vip.NetworkID == net.Network.ID {
					return Task{Space: harness.Space(fmt.Sprintf("/proc/%d/ns/net", t.Status.ContainerStatus.PID)),
						VIP: addr}, nil
				}
			}
		}
	}
	return Task{}, fmt.Errorf("%d tasks and %d virtual addresses", len(tasks), len(service.Endpoint.VirtualIPs))
}

// Remove removes a task's service.
func (s *Swarm) Remove(ctx context.Context, t Task) error { return s.api.ServiceRemove(ctx, t.Service) }
