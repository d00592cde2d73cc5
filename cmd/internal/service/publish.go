package service

import (
	"cmp"
	"context"
	"encoding/csv"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
	"github.com/docker/go-connections/nat"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/feature"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// publishOption parses --publish. Unlike with the docker command, a port of a service may have an address, as with
// docker run: 127.0.0.1:5432:5432, or host_ip=127.0.0.1 in the long form.
type publishOption struct {
	ports []swarm.PortConfig
	addrs map[string][]string // the addresses of ports, by their service label
	known map[swarm.PortConfig]bool
}

// Set implements value.
func (o *publishOption) Set(text string) error {
	plain, addrs, err := splitAddrs(text)
	if err != nil {
		return err
	}
	ports, err := parsePorts(plain)
	if err != nil {
		return err
	}
	if o.known == nil {
		o.known = map[swarm.PortConfig]bool{}
	}
	for _, p := range ports {
		isKnown := o.known[p]
		o.known[p] = true

		// Only a guarded port needs the label for all addresses, and guards are for TCP.
		isOpen := slices.Contains(addrs, state.AllAddresses)
		canBeGuarded := p.PublishedPort != 0 && state.Protocol(p) == swarm.PortConfigProtocolTCP
		if len(addrs) == 0 || (isOpen && !canBeGuarded) {
			o.ports = append(o.ports, p)
			continue
		}
		label := publishLabel(p)
		if p.PublishedPort == 0 {
			return fmt.Errorf("%s: a port with an address needs a number: write %s:8080:%d", text,
				hostOf(addrs[0]), p.TargetPort)
		}
		if len(o.addrs[label]) > 0 && isKnown { // another address for the same port
			o.addrs[label] = append(o.addrs[label], addrs...)
			continue
		}
		if o.addrs == nil {
			o.addrs = map[string][]string{}
		}
		o.addrs[label] = addrs
		o.ports = append(o.ports, p)
	}
	return nil
}

// String implements value.
func (o *publishOption) String() string {
	texts := make([]string, len(o.ports))
	for i, p := range o.ports {
		texts[i] = fmt.Sprintf("%d:%d/%s/%s", p.PublishedPort, p.TargetPort, p.Protocol, p.PublishMode)
	}
	return strings.Join(texts, ", ")
}

// Type implements value.
func (*publishOption) Type() string { return "port" }

// Value returns the ports, in the order of the flags.
func (o *publishOption) Value() []swarm.PortConfig { return o.ports }

// longRanges finds the fields of the long form that have a range.
var longRanges = lazyregexp.New(`(?i)\b(published|target)=(\d+)-(\d+)\b`)

// parsePorts returns the ports of a value without addresses, in ascending order. Unlike with the docker command, the
// long form may have ranges, because only that form has a mode: published=5000-5999,target=5000-5999,mode=host.
func parsePorts(text string) ([]swarm.PortConfig, error) {
	first, err := flags.ParsePorts(longRanges.ReplaceAllString(text, "$1=$2"))
	if err != nil {
		return nil, err
	}
	if !longRanges.MatchString(text) {
		return slices.SortedStableFunc(slices.Values(first), func(a, b swarm.PortConfig) int {
			return cmp.Compare(a.TargetPort, b.TargetPort)
		}), nil
	}

	last, err := flags.ParsePorts(longRanges.ReplaceAllString(text, "$1=$3"))
	if err != nil {
		return nil, err
	}
	ports := portrange.Range{First: first[0], Last: last[0]}.Ports()
	if len(ports) == 0 || (len(ports) > 1 && ports[0].PublishedPort == ports[1].PublishedPort) {
		return nil, fmt.Errorf("%s: write ascending ranges of the same length, such as "+
			"published=5000-5999,target=5000-5999", text)
	}
	return ports, nil
}

// splitAddrs separates the addresses from the rest of a value of --publish. If one of them means all addresses, the
// result is only state.AllAddresses.
func splitAddrs(text string) (plain string, addrs []string, err error) {
	if strings.Contains(text, "=") {
		fields, err := csv.NewReader(strings.NewReader(text)).Read()
		if err != nil {
			return "", nil, err
		}
		var others []string
		for _, f := range fields {
			if key, ip, _ := strings.Cut(f, "="); strings.EqualFold(key, "host_ip") {
				addrs = append(addrs, ip)
				continue
			}
			others = append(others, f)
		}
		plain = strings.Join(others, ",")
	} else {
		specs, err := nat.ParsePortSpec(text)
		if err != nil || specs[0].Binding.HostIP == "" {
			return text, nil, nil // parsePorts reports the error
		}
		ip := specs[0].Binding.HostIP
		addrs = []string{ip}
		plain = strings.TrimPrefix(strings.TrimPrefix(strings.TrimPrefix(text, "["), ip), "]")[1:]
	}
	var own []string
	for _, text := range addrs {
		ip, err := netip.ParseAddr(text)
		if err != nil {
			return "", nil, fmt.Errorf("invalid address %q of a published port: write an IP address, such "+
				"as 127.0.0.1", text)
		}
		if !ip.IsUnspecified() {
			own = append(own, ip.String())
		}
	}
	if len(own) < len(addrs) {
		own = []string{state.AllAddresses}
	}
	return plain, own, nil
}

// hostOf formats an address for use before a port.
func hostOf(ip string) string { return strings.TrimSuffix(net.JoinHostPort(ip, ""), ":") }

// publishLabel is the service label with a port's addresses.
func publishLabel(p swarm.PortConfig) string {
	return fmt.Sprintf("%s%d/%s", state.LabelPublish, p.PublishedPort, FullPort(p).Protocol)
}

// publishedHosts are the addresses at which a service's port is open on a node; "*" for all.
func publishedHosts(labels map[string]string, p swarm.PortConfig) []string {
	value := labels[publishLabel(p)]
	if value == "" || value == state.AllAddresses {
		return []string{"*"}
	}
	hosts := strings.Split(value, ",")
	for i := range hosts {
		hosts[i] = hostOf(hosts[i])
	}
	return hosts
}

// updateLabels adjusts a service's labels to its changed ports: a port in the option gets the option's addresses, and a
// port that is no longer published loses its label.
func (o *publishOption) updateLabels(spec *swarm.ServiceSpec) {
	published := map[string]bool{}
	for _, p := range spec.EndpointSpec.Ports {
		published[publishLabel(p)] = true
	}
	named := map[string]bool{}
	for _, p := range o.Value() {
		named[publishLabel(p)] = true
	}
	maps.DeleteFunc(spec.Labels, func(k, _ string) bool {
		return strings.HasPrefix(k, state.LabelPublish) && (!published[k] || named[k])
	})
	o.addLabels(spec)
}

// addLabels sets the labels with the addresses of the option's ports.
func (o *publishOption) addLabels(spec *swarm.ServiceSpec) {
	for label, addrs := range o.addrs {
		if spec.Labels == nil {
			spec.Labels = map[string]string{}
		}
		if slices.Contains(addrs, state.AllAddresses) {
			addrs = []string{state.AllAddresses}
		}
		spec.Labels[label] = strings.Join(addrs, ",")
	}
}

// OmitAllAddresses removes the labels that open a port at all addresses, if a swarm with this level would refuse them.
// The port is just as open without its label, and such a swarm does not ask for it.
func OmitAllAddresses(spec *swarm.ServiceSpec, level int) {
	if !feature.GuardedPorts.At(level) {
		maps.DeleteFunc(spec.Labels, namesAllAddresses)
	}
}

func namesAllAddresses(key, value string) bool {
	return strings.HasPrefix(key, state.LabelPublish) && value == state.AllAddresses
}

// fitAddresses is OmitAllAddresses for a command that does not know the level. It asks only if that matters.
func fitAddresses(ctx context.Context, node *client.Client, spec *swarm.ServiceSpec) error {
	for key, value := range spec.Labels {
		if !namesAllAddresses(key, value) {
			continue
		}

		level, err := api.New(node).Level(ctx)
		if err == nil {
			OmitAllAddresses(spec, level)
		}
		return err
	}
	return nil
}
