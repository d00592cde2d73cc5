package portrange

import (
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// A packed list has two entries for a range: its first port, and the numbers of its last port with the protocol "-".
// So it has the type of any other list, and fits into Docker's types wherever they have ports:
//
//	{"Protocol":"udp","TargetPort":49152,"PublishedPort":49152,"PublishMode":"ingress"},
//	{"Protocol":"-","TargetPort":65535,"PublishedPort":65535}
//
// A protocol that begins with "-" itself gets another one. No such port is valid, but every list has to survive.
const (
	through = "-"
	// minPacked is the length of the shortest range that is packed.
	minPacked = 8
	// maxUnpacked is the most ports that the ranges of a list stand for: all of TCP and UDP.
	maxUnpacked = 2 * maxPort
)

func isMarked(p swarm.PortConfig) bool { return strings.HasPrefix(string(p.Protocol), through) }

// Pack returns the short form of a list, from which Unpack restores it exactly.
func Pack(ports []swarm.PortConfig) []swarm.PortConfig {
	if len(ports) < minPacked && !slices.ContainsFunc(ports, isMarked) {
		return ports
	}
	var out []swarm.PortConfig
	for room := maxUnpacked; len(ports) > 0; {
		r := leading(ports)
		n := r.Len()
		if n < minPacked || n > room {
			n = max(n-1, 1) // the last port may begin a range with other steps
			out = appendEscaped(out, ports[:n])
		} else {
			end := swarm.PortConfig{
				Protocol: through, TargetPort: r.Last.TargetPort, PublishedPort: r.Last.PublishedPort,
			}
			out = append(appendEscaped(out, ports[:1]), end)
			room -= n
		}
		ports = ports[n:]
	}
	return out
}

func appendEscaped(out, ports []swarm.PortConfig) []swarm.PortConfig {
	for _, p := range ports {
		if isMarked(p) {
			p.Protocol = through + p.Protocol
		}
		out = append(out, p)
	}
	return out
}

// Unpack reverses Pack. It drops the end of a range that Pack cannot have written.
func Unpack(packed []swarm.PortConfig) []swarm.PortConfig {
	if !slices.ContainsFunc(packed, isMarked) {
		return packed
	}
	var out []swarm.PortConfig
	room := maxUnpacked
	for _, p := range packed {
		if p.Protocol != through {
			p.Protocol = swarm.PortConfigProtocol(strings.TrimPrefix(string(p.Protocol), through))
			out = append(out, p)
			continue
		}
		if len(out) == 0 {
			continue
		}
		r := Range{out[len(out)-1], out[len(out)-1]}
		r.Last.PublishedPort, r.Last.TargetPort = p.PublishedPort, p.TargetPort
		if !r.isValid() || r.Len() > room {
			continue
		}
		room -= r.Len()
		out = append(out, r.Ports()[1:]...)
	}
	return slices.Clip(out)
}

// Convert is Pack or Unpack.
type Convert func([]swarm.PortConfig) []swarm.PortConfig

// Endpoint returns a copy of an endpoint with its ports converted, or nil for nil.
func (c Convert) Endpoint(e *swarm.EndpointSpec) *swarm.EndpointSpec {
	if e == nil {
		return nil
	}
	converted := *e
	converted.Ports = c(e.Ports)
	return &converted
}

// Spec is Endpoint for the spec of a service.
func (c Convert) Spec(s *swarm.ServiceSpec) *swarm.ServiceSpec {
	if s == nil {
		return nil
	}
	converted := *s
	converted.EndpointSpec = c.Endpoint(s.EndpointSpec)
	return &converted
}

// UnpackShared returns an Unpack whose results for equal lists share their memory. It is for one goroutine.
func UnpackShared() Convert {
	type result struct{ packed, ports []swarm.PortConfig }
	var large []result
	return func(packed []swarm.PortConfig) []swarm.PortConfig {
		for _, r := range large {
			if slices.Equal(r.packed, packed) {
				return r.ports
			}
		}
		ports := Unpack(packed)
		if len(ports) >= len(packed)+Large {
			large = append(large, result{packed, ports})
		}
		return ports
	}
}
