// Package portrangetest makes lists of published ports for tests.
package portrangetest

import "github.com/docker/docker/api/types/swarm"

// Ports returns the ports from first to last, each with itself as the target.
func Ports(protocol swarm.PortConfigProtocol, mode swarm.PortConfigPublishMode, first, last uint32) []swarm.PortConfig {
	var ports []swarm.PortConfig
	for port := first; port <= last; port++ {
		ports = append(ports,
			swarm.PortConfig{Protocol: protocol, PublishMode: mode, PublishedPort: port, TargetPort: port})
	}
	return ports
}

// Coturn returns the 16,386 ports of a TURN server.
func Coturn(mode swarm.PortConfigPublishMode) []swarm.PortConfig {
	ports := append(Ports("tcp", mode, 3478, 3478), Ports("udp", mode, 3478, 3478)...)
	return append(ports, Ports("udp", mode, 49152, 65535)...)
}
