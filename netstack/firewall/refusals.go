package firewall

import (
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/state/egress"
)

// A node keeps the latest maxRefusals destinations for each of the latest maxServices services with a refusal.
const (
	maxRefusals = 50
	maxServices = 512
)

// protocolDNS is the protocol of a refused look-up.
const protocolDNS = "dns"

// Refusal counts how often the tasks of a service were refused one destination.
type Refusal struct {
	// Host is the name that a task has asked for, or else the address.
	Host string `json:"Host"`
	// Addr is the latest address if Host is a name. The task may have used the address itself.
	Addr string `json:"Addr,omitempty"`
	// Private is set for an address that is not public.
	Private bool `json:"Private,omitempty"`
	// Port is zero for icmp and dns.
	Port uint16 `json:"Port,omitempty"`
	// Protocol is tcp, udp, icmp or dns.
	Protocol string    `json:"Protocol"`
	Count    uint64    `json:"Count"`
	Last     time.Time `json:"Last"`
	// Machine is set for a port of the task's own machine, and StillOpen if it was allowed nevertheless (MachineRule).
	Machine   bool `json:"Machine,omitempty"`
	StillOpen bool `json:"StillOpen,omitempty"`
}

// refusals outlive their tasks, because a refusal may be why a task has ended. The zero value is ready.
type refusals struct {
	mu        sync.Mutex
	byService map[string][]refusal // the newest first, never empty
}

type refusal struct {
	Refusal
	target egress.Target
	names  *[]string // learned for a port of the machine
	// version is the newest MachineRule.Version with which a task has used that port.
	version uint64
}

// Refusals returns what was refused to a service's tasks since this agent has started, the newest first. w may be nil.
func (w *Firewall) Refusals(serviceID string) (all []Refusal) {
	if w == nil {
		return nil
	}
	w.refusals.mu.Lock()
	defer w.refusals.mu.Unlock()
	for _, r := range w.refusals.byService[serviceID] {
		all = append(all, r.Refusal)
	}
	return all
}

// ForgetAllowed drops the refusals of a service that its new list allows.
func (w *Firewall) ForgetAllowed(serviceID string, l *egress.List) {
	w.refusals.forget(serviceID, func(r refusal) bool {
		if r.Machine {
			return false // SettleMachine drops those
		}
		if r.Protocol == protocolDNS {
			return l.Resolves(r.Host)
		}
		return l.Allows(r.target) || l.AllowsAs(r.Host, r.target)
	})
}

// Refuse records that the task was refused a destination; protocol is tcp, udp or icmp.
func (f *Filter) Refuse(protocol string, d Destination) {
	r := refusal{Port: d.To.Port(), Protocol: protocol, target: f.target(d)}
	r.Private = !r.target.Public
	names := f.hostNames(d)
	if learned := f.learned.use(d.To.Addr()); learned != nil {
		names = *learned
	}
	if len(names) > 0 {
		r.Host, r.Addr = names[len(names)-1], r.target.Addr.String()
	} else {
		r.Host = r.target.Addr.String()
	}
	f.firewall.refusals.add(f.service, r)
}

func (all *refusals) add(service string, r refusal) {
	all.mu.Lock()
	defer all.mu.Unlock()
	list := all.byService[service]
	if list == nil {
		all.makeRoomLocked()
	}
	i := slices.IndexFunc(list, func(o refusal) bool {
		sameCause := o.Machine == r.Machine && o.StillOpen == r.StillOpen
		return sameCause && o.Host == r.Host && o.Port == r.Port && o.Protocol == r.Protocol
	})
	if i >= 0 {
		r.Count = list[i].Count
		r.version = max(r.version, list[i].version)
		list = slices.Delete(list, i, i+1)
	}
	r.Count++
	r.Last = time.Now()
	all.byService[service] = slices.Insert(list[:min(len(list), maxRefusals-1)], 0, r)
}

// makeRoomLocked prepares for another service. It drops the service whose last refusal is the oldest, if necessary.
func (all *refusals) makeRoomLocked() {
	if all.byService == nil {
		all.byService = map[string][]refusal{}
	}
	if len(all.byService) < maxServices {
		return
	}
	var oldest string
	var last time.Time
	for service, list := range all.byService {
		if last.IsZero() || list[0].Last.Before(last) {
			oldest, last = service, list[0].Last
		}
	}
	delete(all.byService, oldest)
}

// forget drops the refusals of a service that match.
func (all *refusals) forget(service string, matches func(refusal) bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if list := slices.DeleteFunc(all.byService[service], matches); len(list) > 0 {
		all.byService[service] = list
	} else {
		delete(all.byService, service)
	}
}

// hasQuery reports whether a service was refused the look-up of a name.
func (all *refusals) hasQuery(service, name string) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.ContainsFunc(all.byService[service], func(r refusal) bool {
		return r.Protocol == protocolDNS && r.Host == name
	})
}
