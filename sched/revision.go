package sched

import (
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/sched/locality"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// revisionInfo is a revision with what the parts need of it, computed once.
type revisionInfo struct {
	*state.Revision
	of             *serviceInfo // set by the board
	cpu, memory    int64
	generic        []genericNeed
	hostPorts      []portKey
	hostRanges     []portrange.Range          // hostPorts, with each large range as one entry
	neededPorts    []portKey                  // those in no large range: no other program may have them
	openPorts      []swarm.PortConfigProtocol // host-mode ports whose numbers depend on the node
	own            bool                       // in a network of its node, whose engine opens the host-mode ports
	volumeDrivers  []string                   // except the engine's own
	volumes        []string                   // with data on the node's own disk, as the spec names them
	data           *locality.Spec             // set by the board
	mounts         []mount.Mount              // those that are cluster volumes
	clusterVolumes *clusterVolumes            // the board's cluster volumes
	logDriver      string                     // the swarm's default if the spec has none
	constraints    constraint.List
	bindRule       bindRule
	spread         []string // keys of labels, outermost first
	platforms      []swarm.Platform
	limits         []state.Limit         // those that its tasks have
	gaps           []state.MissingOption // those that exclude a node
	gVisor         bool                  // its tasks must run in gVisor
	mayBeIgnored   bool                  // it has options that some engines ignore
	maxReplicas    uint64
	filters        []int  // of the pipeline, those that apply to it
	changing       []int  // those of them whose result changes when a node gets tasks
	lasting        []int  // the others
	ask            string // equal for revisions with the same requirements, except for max replicas
	class          string // equal for revisions with the same results from the filters in lasting
}

func newRevisionInfo(r *state.Revision) *revisionInfo {
	i := &revisionInfo{Revision: r, own: state.OwnNetworkOf(&r.Spec) != ""}
	if r.Spec.Resources != nil && r.Spec.Resources.Reservations != nil {
		res := r.Spec.Resources.Reservations
		i.cpu, i.memory = res.NanoCPUs, res.MemoryBytes
		i.generic = genericNeeds(res.GenericResources)
	}
	i.limits = state.LimitsOf(r.Spec.Resources)
	i.gaps = state.OptionsNeeded(r.Spec.ContainerSpec)
	i.gVisor = state.WantsGVisor(&r.Spec)
	i.mayBeIgnored = ignores(&gVisorNode, r.Spec)
	if r.Endpoint != nil {
		for _, p := range r.Endpoint.Ports {
			switch {
			case state.Ingress(p):
			case p.PublishedPort == 0:
				i.openPorts = append(i.openPorts, state.Protocol(p))
			default:
				i.hostPorts = append(i.hostPorts, portKey{state.Protocol(p), p.PublishedPort})
			}
		}
	}
	if len(i.hostPorts) > 0 {
		i.foldHostPorts()
	}
	if p := r.Spec.Placement; p != nil {
		i.constraints = constraint.Parse(p.Constraints)
		i.platforms = p.Platforms
		i.maxReplicas = p.MaxReplicas
		i.spread = spreadKeys(p.Preferences)
	}
	i.volumeDrivers = volumeDrivers(r.Spec.ContainerSpec)
	i.volumes = state.LocalVolumes(r.Spec.ContainerSpec)
	i.mounts = clusterMounts(r.Spec.ContainerSpec)
	i.logDriver = driverToFind(r.Spec.LogDriver)
	i.selectFilters()
	return i
}

func (i *revisionInfo) foldHostPorts() {
	for _, r := range portrange.Fold(i.Endpoint.Ports) {
		if state.Ingress(r.First) || r.First.PublishedPort == 0 {
			continue
		}
		i.hostRanges = append(i.hostRanges, r)
		if r.Len() == 1 {
			i.neededPorts = append(i.neededPorts, portKey{state.Protocol(r.First), r.First.PublishedPort})
		}
	}
}

// driverToFind returns the log driver that an engine must have, or "" if any engine is suitable.
func driverToFind(d *swarm.Driver) string {
	if d == nil || d.Name == "none" {
		return ""
	}
	return d.Name
}

// defaultLog sets the log driver of a revision without one, and reports whether that changes the requirements for
// nodes.
func (i *revisionInfo) defaultLog(d *swarm.Driver) bool {
	name := driverToFind(d)
	if i.Spec.LogDriver != nil || i.logDriver == name {
		return false
	}
	i.logDriver = name
	i.selectFilters()
	return true
}

// volumeDrivers returns the volume drivers in mounts, except the engine's own.
func volumeDrivers(c *swarm.ContainerSpec) []string {
	var drivers []string
	if c == nil {
		return nil
	}
	for _, m := range c.Mounts {
		if m.Type != mount.TypeVolume || m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
			continue
		}
		if d := m.VolumeOptions.DriverConfig.Name; d != "" && d != "local" && !slices.Contains(drivers, d) {
			drivers = append(drivers, d)
		}
	}
	return drivers
}

func (i *revisionInfo) restartDelay() time.Duration {
	if i != nil && i.Spec.RestartPolicy != nil && i.Spec.RestartPolicy.Delay != nil {
		return *i.Spec.RestartPolicy.Delay
	}
	return state.DefaultRestartDelay
}

// maxAttempts returns the limit of attempts, or 0 for none.
func (i *revisionInfo) maxAttempts() uint64 {
	if i != nil && i.Spec.RestartPolicy != nil && i.Spec.RestartPolicy.MaxAttempts != nil {
		return *i.Spec.RestartPolicy.MaxAttempts
	}
	return 0
}

// revision returns the revision that new tasks of the service get, or nil if it is not in the store.
func (s *serviceInfo) revision() *revisionInfo { return s.revisions[s.service.SpecVersion] }

// equal compares values as the store would keep them: an empty list equals a missing one.
func equal(a, b any) bool {
	if reflect.DeepEqual(a, b) {
		return true
	}
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && string(x) == string(y)
}

// ingressPort returns the key of a port that all nodes publish, and false for others, or while the port has no number.
func ingressPort(p swarm.PortConfig) (portKey, bool) {
	return portKey{state.Protocol(p), p.PublishedPort}, state.Ingress(p) && p.PublishedPort != 0
}

// placeable reports whether a node satisfies the constraints and has a suitable platform.
func (i *revisionInfo) placeable(n *state.Node) bool {
	return i.constraints.Match(n) && i.platformFits(n)
}
