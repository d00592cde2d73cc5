package egress

import (
	"net/netip"
	"slices"
	"strings"
)

// HostGateway stands for the task's own machine in extra hosts.
const HostGateway = "host-gateway"

// MachineHost is the extra host that messages suggest, and MachineLine the same as a line of a Compose file.
const (
	MachineHost = "host.docker.internal:" + HostGateway
	MachineLine = `extra_hosts: ["` + MachineHost + `"]`
)

// HostAddresses returns the addresses of extra hosts in their canonical form, or HostGateway. It leaves out those that
// never lead out of a task. A host is a line of hosts(5), or NAME:ADDRESS as for containers and builds.
func HostAddresses(hosts []string) (addresses []string) {
	for _, host := range hosts {
		_, text, _ := strings.Cut(host, ":")
		if fields := strings.Fields(host); len(fields) > 1 {
			text = fields[0]
		}

		if text == HostGateway {
			addresses = append(addresses, text)
		} else if a, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil && a.Unmap().IsGlobalUnicast() {
			addresses = append(addresses, a.Unmap().String())
		}
	}
	return addresses
}

// MachineEntries returns a text for each extra host and each entry of a list that may name a task's own machine. The
// texts are stored, so their form never changes. l may be nil. nameServers are those of the task's spec.
func MachineEntries(l *List, hosts, nameServers []string) (entries []string) {
	for _, address := range HostAddresses(hosts) {
		entries = append(entries, HostEntry(address))
	}
	if l == nil {
		return entries
	}

	for _, e := range l.entries {
		if !e.isPublic() {
			entries = append(entries, e.machineEntry(nameServers))
		}
	}
	return entries
}

// HostEntry returns the text of MachineEntries for a result of HostAddresses.
func HostEntry(address string) string { return "host " + address }

// machineEntry ties a name to the name servers, because other servers could point it at the machine.
func (e Entry) machineEntry(nameServers []string) string {
	if e.Name == "" || len(nameServers) == 0 {
		return e.String()
	}
	return e.String() + " via " + strings.Join(nameServers, ",")
}

// Among returns the part of a list whose MachineEntries are in approved. The result for nil is empty, and not nil.
func (l *List) Among(approved, nameServers []string) *List {
	if l == nil {
		return &List{}
	}

	entries := slices.DeleteFunc(l.Entries(), func(e Entry) bool {
		return !slices.Contains(approved, e.machineEntry(nameServers))
	})
	return &List{entries: entries, publicOnly: l.publicOnly}
}
