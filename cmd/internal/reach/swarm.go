package reach

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// readTimeout is shorter than the time for which a manager waits for a leader.
const readTimeout = 8 * time.Second

// Swarm holds the nodes, settings and services that determine which ports each node needs.
type Swarm struct {
	Nodes []swarm.Node

	web      state.WebSettings
	meshPort uint32
	services []swarm.Service
	// tasks are read only if a service publishes a port in host mode.
	tasks []swarm.Task
}

// port is a TCP port that a node needs.
type port struct {
	number uint16
	// purpose completes "the port for ...".
	purpose string
	// idle is set while the node has no reason to listen there. A refusal then shows that packets get through.
	idle bool
}

// Read asks a manager for the swarm's nodes, settings and services.
func Read(ctx context.Context, manager *client.Client) (*Swarm, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	cluster, err := manager.SwarmInspect(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the swarm's settings: %w", err)
	}
	s := &Swarm{meshPort: cluster.DataPathPort}
	s.web, _ = state.ParseWebSettings(cluster.Spec.Labels) // the managers have accepted them
	if s.Nodes, err = manager.NodeList(ctx, swarm.NodeListOptions{}); err != nil {
		return nil, fmt.Errorf("list the nodes: %w", err)
	}
	if s.services, err = manager.ServiceList(ctx, swarm.ServiceListOptions{Status: true}); err != nil {
		return nil, fmt.Errorf("list the services: %w", err)
	}
	if !slices.ContainsFunc(s.services, hasHostPort) {
		return s, nil
	}
	running := filters.NewArgs(filters.Arg("desired-state", "running"))
	if s.tasks, err = manager.TaskList(ctx, swarm.TaskListOptions{Filters: running}); err != nil {
		return nil, fmt.Errorf("list the tasks: %w", err)
	}
	return s, nil
}

func hasHostPort(s swarm.Service) bool {
	if s.Spec.EndpointSpec == nil {
		return false
	}
	return slices.ContainsFunc(s.Spec.EndpointSpec.Ports, func(p swarm.PortConfig) bool { return !state.Ingress(p) })
}

// ports returns the ports that a node needs at an address: first the swarm's own, then the published ones.
func (s *Swarm) ports(n swarm.Node, at netip.Addr) []port {
	var ports []port
	if n.ManagerStatus != nil {
		_, control, _ := net.SplitHostPort(n.ManagerStatus.Addr)
		if number, err := strconv.ParseUint(control, 10, 16); err == nil {
			ports = append(ports, port{number: uint16(number), purpose: "other nodes"})
		}
	}
	published := s.publishedPorts(n, at)
	for _, p := range s.sitePorts(n) {
		if _, taken := published[p.number]; !taken {
			ports = append(ports, p)
		}
	}
	for _, number := range slices.Sorted(maps.Keys(published)) {
		ports = append(ports, published[number])
	}
	return ports
}

// sitePorts returns the ports for HTTP and HTTPS, unless the user has excluded the node from serving sites.
func (s *Swarm) sitePorts(n swarm.Node) []port {
	if n.Spec.Labels[state.LabelWebAddress] == "none" {
		return nil
	}
	var sites []sitespec.Site
	for _, service := range s.services {
		sites = append(sites, state.SitesOf(service.Spec.Labels)...)
	}
	listening := s.web.Ports(sites)
	var ports []port
	for _, number := range []uint16{s.web.HTTPPort, s.web.HTTPSPort} {
		ports = append(ports, port{number: number, purpose: "sites", idle: !slices.Contains(listening, number)})
	}
	return ports
}

// publishedPorts returns the TCP ports that a node publishes at an address, by their numbers.
func (s *Swarm) publishedPorts(n swarm.Node, at netip.Addr) map[uint16]port {
	ports := map[uint16]port{}
	for _, service := range s.services {
		hasNoTask := service.ServiceStatus != nil && service.ServiceStatus.RunningTasks == 0
		for _, p := range s.portsOn(n, service) {
			only := state.PublishedAt(service.Spec.Labels, p)
			isElsewhere := len(only) > 0 && !slices.Contains(only, at)
			if state.Protocol(p) != swarm.PortConfigProtocolTCP || p.PublishedPort == 0 || isElsewhere {
				continue
			}
			number := uint16(p.PublishedPort)
			ports[number] = port{number: number, purpose: "service " + service.Spec.Name, idle: hasNoTask}
		}
	}
	return ports
}

// portsOn returns a service's ingress ports, and the ports in host mode of its tasks on a node.
func (s *Swarm) portsOn(n swarm.Node, service swarm.Service) []swarm.PortConfig {
	var ports []swarm.PortConfig
	for _, p := range service.Endpoint.Ports {
		if state.Ingress(p) {
			ports = append(ports, p)
		}
	}
	for _, t := range s.tasks {
		if t.ServiceID == service.ID && t.NodeID == n.ID {
			ports = append(ports, t.Status.PortStatus.Ports...)
		}
	}
	return ports
}
