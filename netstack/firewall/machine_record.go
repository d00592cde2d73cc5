package firewall

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/meshswarm/meshswarm/state/egress"
)

// machineMemory is how long the use of a machine's port is reported once its service has changed or left the node.
const machineMemory = 10 * time.Minute

// RecordMachine records a destination for which CheckMachine has not returned MachineAllowed.
func (f *Filter) RecordMachine(protocol string, d Destination, verdict MachineVerdict) {
	r := refusal{target: f.target(d), names: f.learned.use(d.To.Addr())}
	r.Host, r.Port, r.Protocol = r.target.Addr.String(), d.To.Port(), protocol
	r.Machine = true
	r.version = f.machine.Load().Version
	r.StillOpen = verdict == MachineStillOpen

	if f.isBuild {
		f.refusedToBuild.Store(&r.Refusal)
		return
	}
	f.firewall.refusals.add(f.service, r)

	isStandalone := f.service == ""
	if isStandalone && verdict == MachineRefused && !f.hasLogged.Swap(true) {
		f.firewall.log.Warn("a standalone container was refused a port of its own machine: if it needs that, "+
			"create it with --add-host "+egress.MachineHost, "task", f.task, "port", r.Port, "protocol", protocol)
	}
}

// BuildRefusal returns the last port of the machine that a build was refused, with the remedy, and forgets it. It
// returns nil if there is none.
func (f *Filter) BuildRefusal() error {
	if f == nil {
		return nil
	}

	r := f.refusedToBuild.Swap(nil)
	if r == nil {
		return nil
	}
	return fmt.Errorf("the build was refused port %d/%s of its own machine: if it needs that, add `%s` below `build`, "+
		"or pass --add-host %s", r.Port, r.Protocol, egress.MachineLine, egress.MachineHost)
}

// SettleMachine drops the records of the machine's ports that need no attention any more. newest has the rule of each
// service's newest task on this node.
func (w *Firewall) SettleMachine(newest map[string]MachineRule) {
	for service, records := range w.refusals.ofMachine() {
		rule, hasTask := newest[service]
		compiled := compileRule(rule)

		for _, r := range records {
			// A pool connects once, and a job once a night, so silence proves nothing.
			isDeployed := hasTask && r.version >= rule.Version
			stays := isDeployed || time.Since(r.Last) < machineMemory
			if r.StillOpen && hasTask {
				stays = !rule.Closed
			}

			to := netip.AddrPortFrom(r.target.Addr, r.Port)
			if !stays || compiled.opens(w, r.target, r.names) || w.served(r.Protocol, to) {
				w.refusals.forget(service, func(o refusal) bool { return o.Refusal == r.Refusal })
			}
		}
	}
}

// MachinePort is a port of this machine that a service's tasks were refused, or use without an entry.
type MachinePort struct {
	// Service is an ID. It is empty for standalone containers.
	Service   string
	Protocol  string
	Port      uint16
	StillOpen bool
}

// MachinePorts returns the recorded ports. Each service's lowest ones come first, so that a limit on their number
// hides no service behind another's port scan.
func (w *Firewall) MachinePorts() (all []MachinePort) {
	rank := map[MachinePort]int{}
	for service, records := range w.refusals.ofMachine() {
		slices.SortFunc(records, func(a, b refusal) int {
			return cmp.Or(cmp.Compare(a.Port, b.Port), cmp.Compare(a.Protocol, b.Protocol))
		})
		for i, r := range records {
			p := MachinePort{Service: service, Protocol: r.Protocol, Port: r.Port, StillOpen: r.StillOpen}
			if _, listed := rank[p]; !listed {
				rank[p] = i
				all = append(all, p)
			}
		}
	}

	slices.SortFunc(all, func(a, b MachinePort) int {
		return cmp.Or(cmp.Compare(rank[a], rank[b]), cmp.Compare(a.Service, b.Service))
	})
	return all
}

// ofMachine returns a copy of the records of the machine's ports, by service.
func (all *refusals) ofMachine() map[string][]refusal {
	all.mu.Lock()
	defer all.mu.Unlock()

	found := map[string][]refusal{}
	for service, list := range all.byService {
		for _, r := range list {
			if r.Machine {
				found[service] = append(found[service], r)
			}
		}
	}
	return found
}
