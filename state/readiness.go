package state

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// Readiness delays a task that replaces another one: it counts as running only when it listens on its sites' ports, and
// in an update with LabelProbe, when it answers requests there.
type Readiness struct {
	// Except are ports of sites that the task need not listen on, because its predecessor did not.
	Except []uint16 `json:"Except,omitempty"`
	// Published are targets of published TCP ports on which its predecessor listened, and after the stop of its stack
	// all ports of that predecessor. The wait for these is bounded.
	Published []uint16 `json:"Published,omitempty"`
	// Probe has the routes of the sites whose request the task has to answer, unless it has a health check.
	Probe []string `json:"Probe,omitempty"`
}

// NotListening begins the message of a task that waits for its Readiness. SiteNeedsPort ends the warning about a task
// that ran before its service got a site, and does not listen on that site's port.
const (
	NotListening  = "does not listen on port "
	SiteNeedsPort = ", which its new site needs"
)

// Observed is what a node has found out about a task, for the leader's decisions. It travels and is stored in the
// PortStatus of the task's status, which the API never passes on.
type Observed struct {
	// Listens has the ports of its sites and the targets of its published TCP ports on which a running task listens.
	// A task that the stop of its stack ends reports all its ports.
	Listens []uint16
	// NoVolumes is set if the task's container has no writable volume with data, not even its image's. Only the tasks
	// of services with OrderAuto are examined.
	NoVolumes bool
	// AwaitsOldTasks is set if the task cannot start until older tasks on its node have stopped, because they
	// use a volume that it must have alone or update first.
	AwaitsOldTasks bool
	// Served is set once the task has listened on any port, or passed a health check. Only tasks that
	// MayBeCommand are examined.
	Served bool
	// Probes has the results for the ProbedSites on whose ports the task listens.
	Probes []ProbeResult
}

// noVolumes names the entry of a PortStatus that stands for Observed.NoVolumes.
const noVolumes = "no-volumes"

// awaitsOldTasks names the entry that stands for Observed.AwaitsOldTasks.
const awaitsOldTasks = "awaits-old-tasks"

// served names the entry that stands for Observed.Served.
const served = "served"

// PortStatus encodes o.
func (o Observed) PortStatus() (st swarm.PortStatus) {
	if o.NoVolumes {
		st.Ports = append(st.Ports, swarm.PortConfig{Name: noVolumes})
	}
	if o.AwaitsOldTasks {
		st.Ports = append(st.Ports, swarm.PortConfig{Name: awaitsOldTasks})
	}
	if o.Served {
		st.Ports = append(st.Ports, swarm.PortConfig{Name: served})
	}
	for _, port := range o.Listens {
		st.Ports = append(st.Ports, swarm.PortConfig{TargetPort: uint32(port)})
	}
	for _, r := range o.Probes {
		name := probeEntry + r.Route + " " + r.Failure
		st.Ports = append(st.Ports, swarm.PortConfig{Name: name, TargetPort: uint32(r.Port)})
	}
	return st
}

// ObservedOf decodes what PortStatus has returned.
func ObservedOf(st swarm.TaskStatus) (o Observed) {
	for _, p := range st.PortStatus.Ports {
		switch result, isProbe := strings.CutPrefix(p.Name, probeEntry); {
		case p.Name == noVolumes:
			o.NoVolumes = true
		case p.Name == awaitsOldTasks:
			o.AwaitsOldTasks = true
		case p.Name == served:
			o.Served = true
		case isProbe:
			route, failure, _ := strings.Cut(result, " ")
			o.Probes = append(o.Probes, ProbeResult{route, uint16(p.TargetPort), failure})
		default:
			o.Listens = append(o.Listens, uint16(p.TargetPort))
		}
	}
	return o
}

// FormerPorts has the ports at which a task gets traffic, where they differ from those of its service's present spec.
// The keys are the routes of sites, and published ports such as ":8080/tcp".
type FormerPorts map[string]uint16

// Site returns the port at which the task serves a site.
func (f FormerPorts) Site(s sitespec.Site) uint16 { return cmp.Or(f[s.Route()], s.Port) }

// Sites returns the ports at which the task serves the sites in its service's labels, sorted.
func (f FormerPorts) Sites(labels map[string]string) (ports []uint16) {
	for _, s := range SitesOf(labels) {
		if s.Port != 0 {
			ports = append(ports, f.Site(s))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// Target returns the port at which the task serves a published port, or 0 if that is the port's own target.
func (f FormerPorts) Target(p swarm.PortConfig) uint16 {
	if len(f) == 0 {
		return 0
	}
	return f[":"+PortName(p)]
}

// KeepPorts sets FormerPorts for a service whose spec has changed. Of the revisions that may still have tasks, those
// that the update replaces keep their ports. The others follow the new spec at once, except with LabelProbe: then the
// leader moves their sites when the tasks answer on the new ports.
func (s *Service) KeepPorts(old *Service, revisions []*Revision) {
	s.FormerPorts = nil
	next := s.Revision()
	before := map[string]sitespec.Site{}
	for _, site := range SitesOf(old.Spec.Labels) {
		before[site.Route()] = site
	}
	awaitsProbes := Probes(s.Spec.Labels) && !s.Mode().Job()
	for _, r := range revisions {
		if r == nil || r.SpecVersion >= hookVersions {
			continue
		}
		if !awaitsProbes && SameJSON(r.work(), next.work()) {
			continue
		}
		ports := formerTargets(r.Endpoint, next.Endpoint)
		for _, site := range SitesOf(s.Spec.Labels) {
			was := cmp.Or(old.FormerPorts[r.SpecVersion][site.Route()], before[site.Route()].Port)
			if was != 0 && site.Port != 0 && was != site.Port {
				ports[site.Route()] = was
			}
		}
		if len(ports) > 0 {
			kept := map[uint64]FormerPorts{r.SpecVersion: ports}
			maps.Copy(kept, s.FormerPorts)
			s.FormerPorts = kept
		}
	}
}

// work returns the parts of a revision that determine what its tasks do, for comparisons. Placement is left out.
func (r *Revision) work() any {
	t := Ordered(r.Spec)
	t.Placement = nil
	return []any{t, OrderedPorts(r.Endpoint)}
}

func formerTargets(old, next *swarm.EndpointSpec) FormerPorts {
	ports, before := FormerPorts{}, portrange.NewIndex(old)
	for _, p := range portsOf(next) {
		if was, ok := before.Find(p); ok && Ingress(p) && was.TargetPort != p.TargetPort {
			ports[":"+PortName(p)] = uint16(was.TargetPort)
		}
	}
	return ports
}

// PublishedTCP returns the published TCP ports of a spec, which may be nil.
func PublishedTCP(e *swarm.EndpointSpec) []swarm.PortConfig {
	var tcp []swarm.PortConfig
	for _, p := range portsOf(e) {
		if Protocol(p) == swarm.PortConfigProtocolTCP {
			tcp = append(tcp, p)
		}
	}
	return tcp
}

func portsOf(e *swarm.EndpointSpec) []swarm.PortConfig {
	if e == nil {
		return nil
	}
	return e.Ports
}

// MayExit reports whether the tasks of a service may exit with code 0 without that being a failure of a deploy. No
// client waits for a service without sites and published ports.
func MayExit(spec *swarm.ServiceSpec) bool {
	return spec.Labels[LabelWeb] == "" && len(portsOf(spec.EndpointSpec)) == 0
}

// StopGrace returns how long a task may take to stop.
func StopGrace(spec *swarm.TaskSpec) time.Duration {
	if c := spec.ContainerSpec; c != nil && c.StopGracePeriod != nil {
		return *c.StopGracePeriod
	}
	return DefaultStopGrace
}
