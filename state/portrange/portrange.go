// Package portrange finds the ranges in lists of published ports. Docker's types list single ports, and so does every
// list in memory. This package has what keeps thousands of them manageable:
//
//   - Pack and Unpack are the short form in which lists are stored and sent (pack.go).
//   - Fold joins the ports of a large range, for users and for rules that treat such a range as a whole.
//   - Bound and Unserved limit and read the errors that a node reports about its ports (errors.go).
//
// No function changes its arguments, and none takes more than O(n log n) for n ports.
package portrange

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/docker/docker/api/types/swarm"
)

// Large is the number of ports from which a range counts as a pool, such as a media server's. Its program uses
// whichever ports it can get, so no single one of them matters.
const Large = 100

// Range is a run of ports with the same name, protocol and mode. From one port to the next, the published number, the
// target or both grow by one.
type Range struct{ First, Last swarm.PortConfig }

// Len returns the number of ports.
func (r Range) Len() int {
	return int(max(r.Last.PublishedPort-r.First.PublishedPort, r.Last.TargetPort-r.First.TargetPort)) + 1
}

// Published returns the published numbers: "8080" or "49152-65535".
func (r Range) Published() string { return span(r.First.PublishedPort, r.Last.PublishedPort) }

// Targets is Published for the target ports.
func (r Range) Targets() string { return span(r.First.TargetPort, r.Last.TargetPort) }

func span(first, last uint32) string {
	if first == last {
		return strconv.Itoa(int(first))
	}
	return fmt.Sprintf("%d-%d", first, last)
}

// Ports lists the range's ports, or none if First and Last are not the ends of a range.
func (r Range) Ports() []swarm.PortConfig {
	if !r.isValid() {
		return nil
	}
	ports := make([]swarm.PortConfig, r.Len())
	for i := range ports {
		ports[i] = r.at(i)
	}
	return ports
}

// at returns the port with the index i.
func (r Range) at(i int) swarm.PortConfig {
	p := r.First
	if r.Last.PublishedPort != p.PublishedPort {
		p.PublishedPort += uint32(i)
	}
	if r.Last.TargetPort != p.TargetPort {
		p.TargetPort += uint32(i)
	}
	return p
}

const maxPort = 65535

// isValid reports whether the range has port numbers only, and both of them either stay or grow at the same pace.
func (r Range) isValid() bool {
	ascends := r.First.PublishedPort <= r.Last.PublishedPort && r.First.TargetPort <= r.Last.TargetPort
	inBounds := r.Last.PublishedPort <= maxPort && r.Last.TargetPort <= maxPort
	return ascends && inBounds && r.at(r.Len()-1) == r.Last
}

// leading returns the longest range with which a list begins. The list must not be empty.
func leading(ports []swarm.PortConfig) Range {
	r := Range{ports[0], ports[0]}
	for i := 1; i < len(ports); i++ {
		longer := Range{r.First, ports[i]}
		if !longer.isValid() || longer.Len() != i+1 || longer.at(i-1) != r.Last {
			break
		}
		r = longer
	}
	return r
}

// compare orders ports so that those of a range follow each other.
func compare(a, b swarm.PortConfig) int {
	if a.Protocol != b.Protocol || a.PublishMode != b.PublishMode {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.PublishMode, b.PublishMode))
	}
	return cmp.Or(cmp.Compare(a.PublishedPort, b.PublishedPort), cmp.Compare(a.TargetPort, b.TargetPort))
}

// Fold returns a range for each port, except that the ports of a Large range share one. A list without such a range
// keeps its order; others are sorted.
func Fold(ports []swarm.PortConfig) []Range {
	if len(ports) < Large {
		return singles(nil, ports)
	}
	var out []Range
	for rest := slices.SortedStableFunc(slices.Values(ports), compare); len(rest) > 0; {
		r := leading(rest)
		n := r.Len()
		if n >= Large {
			out = append(out, r)
		} else {
			n = max(n-1, 1) // the last port may begin a range with other steps
			out = singles(out, rest[:n])
		}
		rest = rest[n:]
	}
	if len(out) == len(ports) {
		return singles(out[:0], ports)
	}
	return out
}

func singles(out []Range, ports []swarm.PortConfig) []Range {
	for _, p := range ports {
		out = append(out, Range{p, p})
	}
	return out
}

// Singles returns the ports that belong to no Large range.
func Singles(ports []swarm.PortConfig) []swarm.PortConfig {
	var out []swarm.PortConfig
	for _, r := range Fold(ports) {
		if r.Len() == 1 {
			out = append(out, r.First)
		}
	}
	return out
}

// keptOrder is the length up to which Sort leaves a list as it is.
const keptOrder = 1000

// Sort returns an endpoint whose ports are in the order that Pack needs, if it has very many. The docker command sends
// the ports of a range in random order.
func Sort(e *swarm.EndpointSpec) *swarm.EndpointSpec {
	if e == nil || len(e.Ports) <= keptOrder || slices.IsSortedFunc(e.Ports, compare) {
		return e
	}
	sorted := *e
	sorted.Ports = slices.SortedStableFunc(slices.Values(e.Ports), compare)
	return &sorted
}

// Index finds the ports of a list by what their clients know: the published number and the protocol. A port without a
// published number is known by its target.
type Index map[indexKey]swarm.PortConfig

type indexKey struct {
	protocol          swarm.PortConfigProtocol
	published, target uint32
}

func keyOf(p swarm.PortConfig) indexKey {
	k := indexKey{protocol: cmp.Or(p.Protocol, swarm.PortConfigProtocolTCP), published: p.PublishedPort}
	if p.PublishedPort == 0 {
		k.target = p.TargetPort
	}
	return k
}

// NewIndex returns the index of an endpoint, which may be nil. Of several ports with one key, the first counts.
func NewIndex(e *swarm.EndpointSpec) Index {
	if e == nil {
		return nil
	}
	index := make(Index, len(e.Ports))
	for _, p := range slices.Backward(e.Ports) {
		index[keyOf(p)] = p
	}
	return index
}

// Find returns the port that clients know as p.
func (x Index) Find(p swarm.PortConfig) (swarm.PortConfig, bool) {
	found, ok := x[keyOf(p)]
	return found, ok
}
