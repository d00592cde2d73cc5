package state

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/swarm"
)

// maxPublishAt limits the addresses of one port: each is a socket on every node that has it.
const maxPublishAt = 16

// AllAddresses is the value of a LabelPublish which says that a port is open to everybody on purpose. The port listens
// where it would without the label.
const AllAddresses = "0.0.0.0"

// Protocol returns a port's protocol; the default is TCP.
func Protocol(p swarm.PortConfig) swarm.PortConfigProtocol {
	return cmp.Or(p.Protocol, swarm.PortConfigProtocolTCP)
}

// Ingress reports whether a port is published on all nodes, which is the default, and not only on those of the tasks.
func Ingress(p swarm.PortConfig) bool { return p.PublishMode != swarm.PortConfigPublishModeHost }

// PortName is the name of a published port: "5432/tcp".
func PortName(p swarm.PortConfig) string {
	return strconv.FormatUint(uint64(p.PublishedPort), 10) + "/" + string(Protocol(p))
}

// AllowPorts returns the command that lets all accounts of a machine open the ports with the number from or higher,
// even after a reboot.
func AllowPorts(from uint32) string {
	return fmt.Sprintf("echo net.ipv4.ip_unprivileged_port_start=%d | sudo tee /etc/sysctl.d/60-meshswarm-ports.conf "+
		"&& sudo sysctl -p /etc/sysctl.d/60-meshswarm-ports.conf", from)
}

// PublishedAt returns the addresses that a service's labels set for a port; none: it listens wherever its node
// publishes ports. ParsePublishAt has accepted the labels.
func PublishedAt(labels map[string]string, p swarm.PortConfig) []netip.Addr {
	if len(labels) == 0 {
		return nil
	}
	value := labels[LabelPublish+PortName(p)]
	if value == "" {
		return nil
	}
	at, err := ParsePublishAt(value)
	if err != nil {
		return nil
	}
	return at
}

// PublishedAt returns the addresses of a port of the task itself. A container that is run by hand has them in its spec.
func (t AssignedTask) PublishedAt(p swarm.PortConfig) []netip.Addr {
	if t.Spec.NetworkAttachmentSpec != nil && t.Spec.ContainerSpec != nil {
		return PublishedAt(t.Spec.ContainerSpec.Labels, p)
	}
	return PublishedAt(t.ServiceLabels, p)
}

// PublishedIPs returns the addresses of PublishedAt as text, or only the argument other if the port has none.
func PublishedIPs(labels map[string]string, p swarm.PortConfig, other string) []string {
	own := PublishedAt(labels, p)
	if len(own) == 0 {
		return []string{other}
	}
	out := make([]string, len(own))
	for i, a := range own {
		out[i] = a.String()
	}
	return out
}

// ParsePublishAt reads the value of a LabelPublish. It returns no address for AllAddresses.
func ParsePublishAt(value string) ([]netip.Addr, error) {
	switch value {
	case "":
		return nil, errors.New("write an address, such as 127.0.0.1")
	case AllAddresses:
		return nil, nil
	}

	var out []netip.Addr
	for text := range strings.SplitSeq(value, ",") {
		a, err := netip.ParseAddr(text)
		a = a.Unmap()
		switch {
		case err != nil:
			return nil, fmt.Errorf("%q is not an IP address; write one such as 127.0.0.1, or several with commas", text)
		case a.IsUnspecified():
			return nil, fmt.Errorf("%s stands for all addresses: write only %s, or no label", a, AllAddresses)
		case a.IsMulticast(), a.Zone() != "", a == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
			return nil, fmt.Errorf("a port cannot listen at %s", a)
		case slices.Contains(out, a):
			return nil, fmt.Errorf("%s is listed twice", a)
		}
		out = append(out, a)
	}
	if len(out) > maxPublishAt {
		return nil, fmt.Errorf("%d addresses: a port can have %d", len(out), maxPublishAt)
	}
	return out, nil
}

// NowherePublished returns a message if a service's port is open on no node, because none has its addresses; otherwise
// "".
func NowherePublished(nodes []*Node, labels map[string]string, p swarm.PortConfig) string {
	if len(PublishedAt(labels, p)) == 0 { // the label may just have been removed
		return ""
	}
	some := false
	for _, n := range nodes {
		if !n.Answers() {
			continue
		}
		if !slices.Contains(n.PortsElsewhere, PortName(p)) {
			return ""
		}
		some = true
	}
	if !some {
		return ""
	}
	return fmt.Sprintf("port %s is open on no node: none has the address %s to publish on", PortName(p),
		strings.Join(PublishedIPs(labels, p, ""), " or "))
}
