package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/fvbommel/sortorder"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
)

const serviceTable = "table {{.ID}}\t{{.Name}}\t{{.Mode}}\t{{.Replicas}}\t{{.Image}}\t{{.Ports}}"

func listCommand(p *command.Program) *cli.Command {
	var list command.ListFlags
	return &cli.Command{
		Name: "ls", Aliases: []string{"list"}, Usage: "Show all services",
		Flags: list.Flags("Print only the IDs"),
		Action: p.OnNodeWithoutArgs(func(c *cli.Context, node *client.Client) error {
			services, err := node.ServiceList(c.Context, swarm.ServiceListOptions{
				Filters: list.Filter.Value(),
				Status:  !list.Quiet,
			})
			if err != nil {
				return err
			}
			return Print(c.Context, p, node, &list, services)
		}),
	}
}

// Print prints the table of `service ls`. It has columns for runs if a job has a schedule.
func Print(
	ctx context.Context, p *command.Program, node *client.Client, list *command.ListFlags, services []swarm.Service,
) error {
	runs, err := api.New(node).RunsOf(ctx, services)
	if err != nil {
		return err
	}
	table := serviceTable
	if len(runs) > 0 {
		table += "\t{{.LastRun}}\t{{.NextRun}}"
	}
	sort.Slice(services, func(i, j int) bool {
		return sortorder.NaturalLess(services[i].Spec.Name, services[j].Spec.Name)
	})
	header := &Row{Header: formatter.SubHeaderContext{
		"ID": "ID", "Name": formatter.NameHeader, "Mode": "MODE", "Replicas": "REPLICAS",
		"Image": formatter.ImageHeader, "Ports": formatter.PortsHeader, "LastRun": "LAST RUN", "NextRun": "NEXT RUN",
	}}
	format := list.Formatter(p, table, "servicesFormat")
	var tasks []swarm.Task
	if list.Format == "" && string(format.Format) == table { // programs get the spec's image
		if tasks, err = tasksInUpdates(ctx, node, services); err != nil {
			return err
		}
	}
	return output.Table(format, header, services, func(s swarm.Service) formatter.SubContext {
		return &Row{s: s, runs: runs[s.ID], running: health.RunningImages(&s, tasks)}
	})
}

// tasksInUpdates returns the tasks with the desired state running, for the services whose update is unfinished.
func tasksInUpdates(ctx context.Context, node *client.Client, services []swarm.Service) ([]swarm.Task, error) {
	filter := filters.NewArgs(filters.Arg("desired-state", string(swarm.TaskStateRunning)))
	for i := range services {
		if health.Unfinished(&services[i]) {
			filter.Add("service", services[i].ID)
		}
	}
	if !filter.Contains("service") {
		return nil, nil
	}
	tasks, err := node.TaskList(ctx, swarm.TaskListOptions{Filters: filter})
	if errdefs.IsNotFound(err) { // a service was removed meanwhile
		return nil, nil
	}
	return tasks, err
}

// Row has the columns of service ls; its methods are the fields of --format.
type Row struct {
	formatter.HeaderContext
	s    swarm.Service
	runs state.Runs
	// running names the images that tasks run during an unfinished update. If it is set, it replaces the spec's image.
	running string
}

// NewRow returns the row of a service.
func NewRow(s swarm.Service) *Row { return &Row{s: s} }

// MarshalJSON implements json.Marshaler: an object of all columns.
func (r *Row) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// ID and the other methods are the columns.
func (r *Row) ID() string   { return formatter.TruncateID(r.s.ID) }
func (r *Row) Name() string { return r.s.Spec.Name }

// Mode is the service's mode, as `docker service ls` prints it.
func (r *Row) Mode() string {
	switch mode := r.s.Spec.Mode; {
	case mode.Global != nil:
		return "global"
	case mode.Replicated != nil:
		return "replicated"
	case mode.ReplicatedJob != nil:
		return "replicated job"
	case mode.GlobalJob != nil:
		return "global job"
	}
	return ""
}

// Replicas compares the running tasks with the desired ones.
func (r *Row) Replicas() string {
	status := pointer.Value(r.s.ServiceStatus)
	text := fmt.Sprintf("%d/%d", status.RunningTasks, status.DesiredTasks)
	if value := r.s.Spec.Labels[state.LabelStackState]; value != "" {
		kept := pointer.Value(pointer.Value(r.s.Spec.Mode.Replicated).Replicas)
		return fmt.Sprintf("%d/%d (%s)", status.RunningTasks, kept, value)
	}
	if state.Scheduled(&r.s.Spec) && status.DesiredTasks == 0 {
		return text + " (idle)"
	}
	if job := r.s.Spec.Mode.ReplicatedJob; job != nil {
		return fmt.Sprintf("%s (%d/%d completed)", text, status.CompletedTasks, pointer.Value(job.TotalCompletions))
	}
	if r.s.Spec.Mode.GlobalJob != nil {
		return fmt.Sprintf("%s (%d/%d completed)", text, status.CompletedTasks, status.DesiredTasks+
			status.CompletedTasks)
	}
	if limit := pointer.Value(r.s.Spec.TaskTemplate.Placement).MaxReplicas; limit > 0 &&
		r.s.Spec.Mode.Replicated != nil {
		return fmt.Sprintf("%s (max %d per node)", text, limit)
	}
	return text
}

// Image is the image without its digest.
func (r *Row) Image() string {
	return cmp.Or(r.running, shortImage(pointer.Value(r.s.Spec.TaskTemplate.ContainerSpec).Image))
}

// shortImage is an image's name as users write it, without its digest.
func shortImage(image string) string {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	tagged, ok := named.(reference.NamedTagged)
	if !ok {
		return image
	}
	short, err := reference.WithTag(reference.TrimNamed(tagged), tagged.Tag())
	if err != nil {
		return image
	}
	return reference.FamiliarString(short)
}

// Ports are the ingress ports, consecutive ones as a range: "*:8080->80/tcp, *:9000-9002->9000-9002/udp". If a port is
// only open at some addresses, they replace the "*".
func (r *Row) Ports() string {
	var ranges []portRange
	ports := append([]swarm.PortConfig(nil), r.s.Endpoint.Ports...)
	sort.SliceStable(ports, func(i, j int) bool {
		if ports[i].Protocol != ports[j].Protocol {
			return ports[i].Protocol < ports[j].Protocol
		}
		return ports[i].PublishedPort < ports[j].PublishedPort
	})
	for _, port := range ports {
		if port.PublishMode != swarm.PortConfigPublishModeIngress {
			continue
		}
		hosts := publishedHosts(r.s.Spec.Labels, port)
		if n := len(ranges); n > 0 && slices.Equal(ranges[n-1].hosts, hosts) && ranges[n-1].extend(port) {
			continue
		}
		ranges = append(ranges, portRange{
			hosts: hosts, protocol: port.Protocol,
			published: span{port.PublishedPort, port.PublishedPort}, target: span{port.TargetPort, port.TargetPort},
		})
	}
	var texts []string
	for _, one := range ranges {
		for _, host := range one.hosts {
			texts = append(texts, fmt.Sprintf("%s:%s->%s/%s", host, one.published, one.target, one.protocol))
		}
	}
	return strings.Join(texts, ", ")
}

// span is a range of port numbers, both ends included.
type span struct{ first, last uint32 }

func (s span) String() string {
	if s.first == s.last {
		return strconv.Itoa(int(s.first))
	}
	return fmt.Sprintf("%d-%d", s.first, s.last)
}

type portRange struct {
	hosts             []string
	protocol          swarm.PortConfigProtocol
	published, target span
}

// extend adds the next port to the range if both of its numbers follow the last ones (or all ports share one target).
func (r *portRange) extend(p swarm.PortConfig) bool {
	if p.Protocol != r.protocol || p.PublishedPort != r.published.last+1 {
		return false
	}
	oneTarget := r.target.first == r.target.last && p.TargetPort == r.target.first
	onTarget := p.TargetPort == r.target.last+1 && r.target.last-r.target.first == r.published.last-r.published.first
	if !oneTarget && !onTarget {
		return false
	}
	r.published.last, r.target.last = p.PublishedPort, p.TargetPort
	return true
}
