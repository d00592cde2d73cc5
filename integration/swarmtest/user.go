package swarmtest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/stackdefaults"
)

// This file has what users do. All of it goes through a node's API.

// Docker returns a client of the node's socket.
func (n *Node) Docker() *client.Client {
	c, err := newClient(func(ctx context.Context) (net.Conn, error) {
		a := n.agent.Load()
		if a == nil {
			return nil, syscall.ECONNREFUSED
		}
		return a.sockets.dial(ctx, n.addr(apiPort))
	})
	n.swarm.Must(err)
	return c
}

// API returns a client of the routes below /meshswarm/.
func (n *Node) API() api.Client { return api.New(n.Docker()) }

// Service returns the spec of a replicated service. See engine for the arguments of its containers.
func Service(name string, replicas uint64, args ...string) swarm.ServiceSpec {
	return swarm.ServiceSpec{
		Name: name, Labels: map[string]string{},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &replicas}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: name + ":1", Args: args}},
	}
}

// Database returns the spec of a service whose volume has the same name, has two copies, and fails over.
func Database(name string, failover time.Duration) swarm.ServiceSpec {
	spec := Service(name, 1)
	spec.Labels[state.LabelVolumeCopies] = "2"
	spec.Labels[state.LabelVolumeFailover] = failover.String()
	spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}}
	return spec
}

// Submit hands a deploy to a manager, and returns its number.
func (n *Node) Submit(ctx context.Context, stack string, services ...swarm.ServiceSpec) (int, error) {
	progress, err := n.API().SubmitDeploy(ctx, stack, deployRequest(stack, services...))
	return progress.Number, err
}

func deployRequest(stack string, services ...swarm.ServiceSpec) api.DeployRequest {
	request := api.DeployRequest{Safe: true}
	for _, spec := range services {
		spec.Labels = maps.Clone(spec.Labels)
		spec.Labels[state.LabelStack] = stack
		request.Services = append(request.Services, state.DeployedService{Spec: spec})
		request.Listed = append(request.Listed, state.ListedService{Name: spec.Name})
	}
	return request
}

// Deploy deploys a stack, and waits until that has succeeded.
func (s *Swarm) Deploy(stack string, services ...swarm.ServiceSpec) {
	s.Helper()
	number, err := s.Leader().Submit(s.Context(), stack, services...)
	s.Must(err)
	if end := s.AwaitDeploy(stack, number); end.Outcome != state.DeploySucceeded {
		s.Must(fmt.Errorf("deploy %d of %s: %s: %s", number, stack, end.Outcome, end.Error))
	}
}

// AwaitDeploy waits until a deploy has ended.
func (s *Swarm) AwaitDeploy(stack string, number int) (p api.DeployProgress) {
	s.Helper()
	s.Eventually(time.Hour, fmt.Sprintf("deploy %d of %s ends", number, stack), func() (err error) {
		const withServices = true
		p, err = s.Leader().API().DeployProgress(s.Context(), stack, number, 0, withServices)
		if err == nil && p.Phase != state.PhaseEnded {
			return fmt.Errorf("it is %s: %s %v", p.Phase, p.Waiting, p.Services)
		}
		return err
	})
	return p
}

// SetAvailability drains or activates a node through this manager.
func (n *Node) SetAvailability(ctx context.Context, of *Node, to swarm.NodeAvailability) error {
	node, _, err := n.Docker().NodeInspectWithRaw(ctx, of.ID)
	if err != nil {
		return err
	}
	node.Spec.Availability = to
	return n.Docker().NodeUpdate(ctx, of.ID, node.Version, node.Spec)
}

// AwaitCopies waits until a volume is in use and could fail over to each of its keepers, and returns its holder.
func (s *Swarm) AwaitCopies(volume string) (holder *Node) {
	s.Helper()
	s.Eventually(10*time.Minute, "the copies of "+volume, func() error {
		set, err := s.Leader().API().VolumeSet(s.Context(), volume)
		if err != nil {
			return err
		}
		if set.Change != nil || len(s.Writers(volume)) == 0 {
			return fmt.Errorf("it is not in use: %+v %s", set.Change, set.Problem)
		}
		obeys := set.Policy.Failover == 0 || len(set.Obeyed.Keepers) == len(set.Keepers)
		if len(set.Keepers) == 0 || !obeys {
			return fmt.Errorf("its holder does not know its keepers %v", set.Keepers)
		}
		for _, keeper := range set.Keepers {
			if set.Copy(keeper).Snapshot == "" {
				return fmt.Errorf("%s has no copy", s.Node(keeper))
			}
		}
		holder = s.Node(set.Holder)
		return nil
	})
	return holder
}

// statusPause is the least time between two polls of `status`, which lists the whole swarm.
const statusPause = 2 * time.Second

// Problems returns what `meshswarm status` reports on a manager.
func (n *Node) Problems(ctx context.Context) ([]health.Problem, error) {
	read, err := health.Read(ctx, n.Docker(), n.API(), nil)
	return read.Problems(time.Now()), err
}

// AwaitRest waits until all nodes are ready, and `status` has no warning or error.
func (s *Swarm) AwaitRest() {
	s.Helper()
	s.Eventually(20*time.Minute, "the swarm comes to rest", func() error {
		if err := s.AllFollow(); err != nil {
			return err
		}
		problems, err := s.Leader().Problems(s.Context())
		problems = slices.DeleteFunc(problems, func(p health.Problem) bool { return p.Severity == health.Info })
		if err == nil && len(problems) > 0 {
			s.Pass(statusPause)
			return fmt.Errorf("status reports %+v", problems)
		}
		return err
	})
}

// AwaitProblem waits until `status` reports a problem whose text or command contains text.
func (s *Swarm) AwaitProblem(text string) (found health.Problem) {
	s.Helper()
	s.Eventually(time.Minute, fmt.Sprintf("status reports %q", text), func() error {
		problems, err := s.Leader().Problems(s.Context())
		for _, found = range problems {
			if strings.Contains(found.Text+"\n"+found.Command, text) {
				return nil
			}
		}
		s.Pass(statusPause)
		return cmp.Or(err, fmt.Errorf("it reports %+v", problems))
	})
	return found
}

// AwaitSet waits until a volume's set is as wanted.
func (s *Swarm) AwaitSet(volume string, limit time.Duration, what string, ok func(*state.VolumeSet) bool) {
	s.Helper()
	s.Eventually(limit, what, func() error {
		if set := s.VolumeSet(volume); !ok(set) {
			return fmt.Errorf("%+v, change %+v, last %+v", *set, set.Change, set.Last)
		}
		return nil
	})
}

// VolumeSet returns the set that a volume belongs to.
func (s *Swarm) VolumeSet(volume string) *state.VolumeSet {
	s.Helper()
	var set state.VolumeSet
	s.Eventually(time.Minute, "the set of "+volume, func() (err error) {
		set, err = s.Leader().API().VolumeSet(s.Context(), volume)
		return err
	})
	return &set
}

// Create creates a service outside of any stack, and does not wait for its tasks.
func (s *Swarm) Create(spec swarm.ServiceSpec) {
	s.Helper()
	_, err := s.Leader().Docker().ServiceCreate(s.Context(), spec, swarm.ServiceCreateOptions{})
	s.Must(err)
}

// RunCommand is `meshswarm run`. It returns the command's container once that has ended.
func (s *Swarm) RunCommand(service string, spec api.OneOffSpec) (ended Container) {
	s.Helper()
	ctx := s.Context()
	command, err := s.Leader().API().CreateOneOff(ctx, service, spec)
	s.Must(err)
	s.Must(s.Leader().API().StartOneOff(ctx, command.TaskID))

	s.Eventually(2*time.Minute, "the command in "+service, func() error {
		if status := s.View().Task(command.TaskID).Status; status.State != swarm.TaskStateComplete {
			return fmt.Errorf("it is %s: %s %s", status.State, status.Message, status.Err)
		}
		return nil
	})
	s.Must(s.Leader().API().RemoveOneOff(ctx, command.TaskID))

	all := s.Containers(service)
	return all[slices.IndexFunc(all, func(c Container) bool { return c.Task.Task.ID == command.TaskID })]
}

// On returns a spec whose tasks run only on nodes that meet a constraint.
func On(constraint string, spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{constraint}}
	return spec
}

// Compose returns a spec with the defaults that `meshswarm deploy` gives the services of a new stack.
func Compose(spec swarm.ServiceSpec) swarm.ServiceSpec {
	spec.Labels = maps.Clone(spec.Labels)
	stackdefaults.New().Apply(&spec, stackdefaults.OfServices)
	return spec
}
