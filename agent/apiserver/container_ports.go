package apiserver

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

// attachedPorts returns a container's published ports, and labels with the addresses that they are bound to. They are
// open on this node only, like the engine's. A port without a number gets a free one, and keeps it.
func attachedPorts(bindings nat.PortMap) ([]swarm.PortConfig, map[string]string, error) {
	var out []swarm.PortConfig
	at := map[string][]string{} // by label; "" means all addresses
	for port, list := range bindings {
		for _, b := range list {
			if port.Proto() != "tcp" && port.Proto() != "udp" {
				return nil, nil, apierr.NotSupported("container port %s: only TCP and UDP are published in a network "+
					"of the swarm", port)
			}
			host, err := hostPort(port.Proto(), b.HostPort, out)
			if err != nil {
				return nil, nil, apierr.Invalid("container port %s: %w", port, err)
			}
			p := swarm.PortConfig{
				Protocol:      swarm.PortConfigProtocol(port.Proto()),
				TargetPort:    uint32(port.Int()),
				PublishedPort: uint32(host),
				PublishMode:   swarm.PortConfigPublishModeHost,
			}
			if !slices.Contains(out, p) {
				out = append(out, p)
			}
			if b.HostIP == "0.0.0.0" || b.HostIP == "::" {
				b.HostIP = ""
			}
			label := state.LabelPublish + state.PortName(p)
			at[label] = append(at[label], b.HostIP)
		}
	}
	slices.SortFunc(out, func(x, y swarm.PortConfig) int { return int(x.PublishedPort) - int(y.PublishedPort) })
	labels, err := publishLabels(at)
	return out, labels, err
}

// hostPort chooses the host port for wanted, which is a number, a range, or empty for any free port.
func hostPort(protocol, wanted string, taken []swarm.PortConfig) (int, error) {
	first, last, err := nat.ParsePortRangeToInt(wanted)
	isFixed := first == last && first != 0
	if err != nil || isFixed {
		return first, err
	}
	for try := range max(last-first+1, maxAttached) {
		port, err := tryPort(protocol, min(first+try, last))
		if err == nil && !slices.ContainsFunc(taken, func(p swarm.PortConfig) bool {
			return int(p.PublishedPort) == port
		}) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("no port of %d-%d is free", first, last)
}

// tryPort opens a port, or any for 0, and closes it again.
func tryPort(protocol string, port int) (int, error) {
	if protocol == "udp" {
		c, err := net.ListenUDP(protocol, &net.UDPAddr{Port: port})
		if err != nil {
			return 0, err
		}
		return c.LocalAddr().(*net.UDPAddr).Port, c.Close()
	}
	l, err := net.ListenTCP(protocol, &net.TCPAddr{Port: port})
	if err != nil {
		return 0, err
	}
	return l.Addr().(*net.TCPAddr).Port, l.Close()
}

// publishLabels returns a label for each port that is bound to specific addresses rather than to all.
func publishLabels(at map[string][]string) (map[string]string, error) {
	out := map[string]string{}
	for label, ips := range at {
		if slices.Contains(ips, "") {
			continue
		}
		out[label] = strings.Join(ips, ",")
		if _, err := state.ParsePublishAt(out[label]); err != nil {
			return nil, apierr.Invalid("published port %s: %w", strings.TrimPrefix(label, state.LabelPublish), err)
		}
	}
	return out, nil
}
