package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

// publishedPorts are a service's ports, with the host addresses to which some of them are restricted.
type publishedPorts struct {
	list  []swarm.PortConfig
	index map[string]int      // in list, by PORT/PROTOCOL; not for ports whose number the swarm chooses
	at    map[string][]string // by PORT/PROTOCOL; a port without addresses is open at all of them
	// isOpen has the TCP ports whose entry says that they are open at all addresses, as a guarded port needs.
	isOpen map[string]bool
}

// ports returns the service's ports, sorted by the published port as Docker sends them. A port with addresses gets a
// label.
func (l *load) ports(service string, s *types.ServiceConfig, labels map[string]string) []swarm.PortConfig {
	all := publishedPorts{
		list: []swarm.PortConfig{}, index: map[string]int{}, at: map[string][]string{}, isOpen: map[string]bool{},
	}
	where := []string{"services", service, "ports"}
	var ignored []string
	for _, p := range s.Ports {
		if s.NetworkMode == network.NetworkHost && isRenumbered(p) {
			ignored = append(ignored, fmt.Sprintf("%s:%d", p.Published, p.Target))
			continue
		}
		if s.NetworkMode == network.NetworkHost && addressOf(p) != "" {
			l.caution(where, "port %s: address %s has no effect: with network_mode host the program itself chooses "+
				"where it listens", p.Published, p.HostIP)
			p.HostIP = ""
		}
		if err := all.add(p, len(l.config.ConfigFiles) > 1); err != nil {
			l.errorAbout(where, "%w", err)
		}
	}
	if len(ignored) > 0 {
		l.caution(where, "the port mapping %s has no effect, as under Compose: with network_mode host, clients "+
			"connect to the port on which the program itself listens", shortList(slices.Compact(ignored)))
	}
	for port, at := range all.at {
		labels[state.LabelPublish+port] = strings.Join(at, ",")
	}
	for port, isOpen := range all.isOpen {
		if isOpen {
			// A label under deploy.labels may narrow it.
			labels[state.LabelPublish+port] = cmp.Or(labels[state.LabelPublish+port], state.AllAddresses)
		}
	}
	sort.SliceStable(all.list, func(i, j int) bool { return all.list[i].PublishedPort < all.list[j].PublishedPort })
	return all.list
}

// isRenumbered reports whether a port is published under another number than its own.
func isRenumbered(p types.ServicePortConfig) bool {
	return !slices.Contains([]string{"", "0", fmt.Sprint(p.Target)}, p.Published)
}

// shortList names the first of several mappings, because a range has thousands.
func shortList(mappings []string) string {
	if len(mappings) == 1 {
		return mappings[0]
	}
	return fmt.Sprintf("%s (and %d more)", mappings[0], len(mappings)-1)
}

// add adds a port or a range. A port may occur several times, each time with another address. files is set if several
// Compose files are merged: a later entry for a port then replaces an earlier one.
func (a *publishedPorts) add(p types.ServicePortConfig, files bool) error {
	published, err := portRange(p.Published)
	if err != nil {
		return err
	}
	ip := addressOf(p)
	if ip != "" && published[0] == 0 {
		return fmt.Errorf("port %d has the address %s but no published number: write \"%s:8080:%d\"", p.Target, ip,
			bracketed(ip), p.Target)
	}
	for _, port := range published {
		one := swarm.PortConfig{
			Name: p.Name, Protocol: swarm.PortConfigProtocol(p.Protocol), TargetPort: p.Target, PublishedPort: port,
			PublishMode: swarm.PortConfigPublishMode(p.Mode),
		}
		if err := a.addOne(one, ip, files); err != nil {
			return err
		}
		if port != 0 && state.Protocol(one) == swarm.PortConfigProtocolTCP {
			a.isOpen[portName(one)] = ip == "" && p.HostIP != ""
		}
	}
	return nil
}

func (a *publishedPorts) addOne(p swarm.PortConfig, ip string, files bool) error {
	name := portName(p)
	at := a.at[name]
	i, known := a.index[name]
	sameTarget := known && a.list[i].TargetPort == p.TargetPort && onHost(a.list[i]) == onHost(p)
	bothHaveAddresses := ip != "" && len(at) > 0
	switch {
	case !known:
		if p.PublishedPort != 0 {
			a.index[name] = len(a.list)
		}
		a.list = append(a.list, p)
	case sameTarget && bothHaveAddresses:
		if !slices.Contains(at, ip) {
			a.at[name] = append(at, ip)
		}
		return nil
	case files:
		a.list[i] = p
	default:
		return fmt.Errorf("port %s is published twice: keep one", name)
	}
	delete(a.at, name)
	if ip != "" {
		a.at[name] = []string{ip}
	}
	return nil
}

// onHost reports whether a port is open on the task's node only.
func onHost(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost }

// portName is a published port as in its label.
func portName(p swarm.PortConfig) string {
	return fmt.Sprintf("%d/%s", p.PublishedPort, cmp.Or(p.Protocol, swarm.PortConfigProtocolTCP))
}

// addressOf is the address of a published port, "" for all addresses.
func addressOf(p types.ServicePortConfig) string {
	if ip, err := netip.ParseAddr(p.HostIP); err == nil && ip.IsUnspecified() {
		return ""
	}
	return p.HostIP
}

// portRange parses "8080" or "8080-8090". An empty text is 0: the swarm chooses the port.
func portRange(text string) ([]uint32, error) {
	if text == "" {
		return []uint32{0}, nil
	}
	first, last, ok := strings.Cut(text, "-")
	if !ok {
		last = first
	}
	from, err1 := strconv.ParseUint(first, 10, 16)
	to, err2 := strconv.ParseUint(last, 10, 16)
	if err1 != nil || err2 != nil || to < from {
		return nil, fmt.Errorf("published port %q: write a number up to 65535, or a range such as 8080-8090", text)
	}
	out := make([]uint32, 0, to-from+1)
	for p := from; p <= to; p++ {
		out = append(out, uint32(p))
	}
	return out, nil
}

// sharedPorts refuses a port that two services publish, because on all nodes it can only lead to one of them. With
// mode: host both may publish it, on different nodes.
func (l *load) sharedPorts() {
	type key struct {
		port     uint32
		protocol swarm.PortConfigProtocol
	}
	type holder struct {
		service string
		host    bool
	}
	taken := map[key]holder{}
	for _, s := range l.stack.Services {
		told := false // one error is enough for a range
		for _, p := range s.Spec.EndpointSpec.Ports {
			k := key{p.PublishedPort, cmp.Or(p.Protocol, swarm.PortConfigProtocolTCP)}
			now := holder{s.Key, onHost(p)}
			first, there := taken[k]
			switch {
			case p.PublishedPort == 0, there && first.service == s.Key:
			case !there:
				taken[k] = now
			case !told && !(first.host && now.host):
				told = true
				l.errorAbout([]string{"services", s.Key, "ports"}, "port %d/%s is also published by service %s: "+
					"choose another port", k.port, k.protocol, first.service)
			}
		}
	}
}
