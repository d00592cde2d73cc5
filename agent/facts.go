package agent

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/dispatch"
	"github.com/meshswarm/meshswarm/raft/state"
)

const (
	// factsEvery is how often a node looks at itself again, as Swarm's nodes do.
	factsEvery = 20 * time.Second
	// glanceEvery is how often it looks at what costs nothing, and what people change and then try at once.
	glanceEvery = time.Second
	// firstLook is how long a session waits for the first look. Without that, a node that resumes would look to the
	// leader as if it had lost its CPUs and labels, and its tasks would be moved.
	firstLook = 5 * time.Second
	// maxElsewhere is how many ports a node reports that it has no address for.
	maxElsewhere = 512
)

// describer describes the node as its engine sees it (docker.Executor).
type describer interface {
	Describe(ctx context.Context) (swarm.NodeDescription, error)
	DataVolumes(ctx context.Context) ([]state.Volume, error)
}

// factsConfig says where the facts come from.
type factsConfig struct {
	// level returns the level of the swarm that the node supports; nil is state.Level.
	level    func() int
	settings settings
	describer
	// startError returns why no container can start; nil if the node cannot know that.
	startError func() string
	// meshKey and nextMeshKey are the node's public WireGuard keys.
	meshKey, nextMeshKey string
	// trusts returns the root CAs that this node trusts.
	trusts func() []string
	// changed is called when there are new facts.
	changed func()
}

// facts are what a node reports about itself, collected from the parts that know.
type facts struct {
	factsConfig
	engine *engineWatch
	// looked is closed after the first look, whatever it saw.
	looked chan struct{}
	// volumes: the list of volumes may have changed.
	volumes chan struct{}

	mu      sync.Mutex
	current dispatch.Facts
	name    string // the machine's, if the node has no other
}

func newFacts(c factsConfig) *facts {
	s := c.settings
	return &facts{
		factsConfig: c,
		engine:      &engineWatch{patience: s.EngineTimeout, changed: c.changed},
		looked:      make(chan struct{}),
		volumes:     make(chan struct{}, 1),
		current: dispatch.Facts{
			Addr:        s.advertise.Addr().String(),
			ControlAddr: s.advertise.String(),
			Endpoint:    s.meshAt,
			MinPort:     minPort(),
			MeshKey:     c.meshKey,
			NextMeshKey: c.nextMeshKey,
			Description: swarm.NodeDescription{Hostname: s.Hostname},
		},
	}
}

// get returns the facts for the session, at its start and after changed was called. It waits for the first look, but
// not long.
func (f *facts) get() dispatch.Facts {
	select {
	case <-f.looked:
	case <-time.After(firstLook):
	}
	level := state.Level
	if f.level != nil {
		level = f.level()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.current
	if f.name != "" {
		c.Description.Hostname = f.name
	}
	state.SetProgram(&c.Description, state.Program{Version: f.settings.Version, Level: level})
	c.PortErrors = maps.Clone(c.PortErrors)
	c.Trusts = f.trusts()
	var givenUp bool
	c.EngineError, givenUp = f.engine.state()
	c.Leaving = c.Leaving || givenUp
	return c
}

// leave reports to the leader that this node is about to stop.
func (f *facts) leave() {
	f.mu.Lock()
	f.current.Leaving = true
	f.mu.Unlock()
	f.changed()
}

// setMeshKeys takes the node's public WireGuard keys.
func (f *facts) setMeshKeys(present, next string) {
	f.mu.Lock()
	f.current.MeshKey, f.current.NextMeshKey = present, next
	f.mu.Unlock()
	f.changed()
}

// setAddr takes another address of the node's control port.
func (f *facts) setAddr(a netip.AddrPort) {
	f.mu.Lock()
	f.current.Addr, f.current.ControlAddr = a.Addr().String(), a.String()
	if f.settings.DataPathAddr == "" {
		f.current.Endpoint = netip.AddrPortFrom(a.Addr(), f.current.Endpoint.Port())
	}
	f.mu.Unlock()
	f.changed()
}

// setUnreached takes the IDs of the nodes that no way reaches.
func (f *facts) setUnreached(nodes []string) {
	f.mu.Lock()
	same := slices.Equal(f.current.Unreached, nodes)
	f.current.Unreached = nodes
	f.mu.Unlock()
	if !same {
		f.changed()
	}
}

// setPorts takes the data plane's report on published ports ("tcp/80"); the API writes them "80/tcp".
func (f *facts) setPorts(errors map[string]string, elsewhere []string) {
	turned := func(key string) string {
		proto, port, _ := strings.Cut(key, "/")
		return port + "/" + proto
	}
	ports := make(map[string]string, len(errors))
	for k, v := range errors {
		ports[turned(k)] = v
	}
	var others []string
	for _, k := range elsewhere[:min(len(elsewhere), maxElsewhere)] {
		others = append(others, turned(k))
	}
	f.mu.Lock()
	f.current.PortErrors, f.current.PortsElsewhere = ports, others
	f.mu.Unlock()
	f.changed()
}

// ports returns the errors that setPorts took last.
func (f *facts) ports() map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current.PortErrors // replaced as a whole, never changed
}

// run looks at the engine and the host periodically. While the engine is away, the last description stays.
func (f *facts) run(ctx context.Context) error {
	tick := time.NewTicker(factsEvery)
	defer tick.Stop()
	glance := time.NewTicker(glanceEvery)
	defer glance.Stop()
	for first := true; ; first = false {
		seen := f.look(ctx)
		if first {
			close(f.looked)
		}
		if seen {
			f.changed()
		}
		for again := false; !again; {
			select {
			case <-ctx.Done():
				return nil
			case <-f.volumes:
				if f.lookForVolumes(ctx) {
					f.changed()
				}
			case <-glance.C:
				if f.glance(f.settings.hostname(), minPort()) {
					f.changed()
				}
			case <-tick.C:
				again = true
			}
		}
	}
}

// glance takes the node's name and the lowest port that it may open, and reports whether one has changed.
func (f *facts) glance(name string, port uint16) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	same := name == cmp.Or(f.name, f.settings.Hostname) && port == f.current.MinPort
	if f.current.MinPort = port; f.settings.machineName {
		f.name = name
	}
	return !same
}

// volumesChanged makes run list the volumes soon.
func (f *facts) volumesChanged() {
	select {
	case f.volumes <- struct{}{}:
	default:
	}
}

// lookForVolumes reports whether the list of volumes has changed. If they cannot be listed, the last list stays.
func (f *facts) lookForVolumes(ctx context.Context) bool {
	volumes, err := f.DataVolumes(ctx)
	if err != nil {
		f.settings.Logger.Warn("list this node's volumes", "err", err)
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	same := f.current.Volumes != nil && slices.EqualFunc(f.current.Volumes, volumes, state.Volume.Equal)
	f.current.Volumes = volumes
	return !same
}

func (f *facts) look(ctx context.Context) bool {
	f.lookAtHost()
	d, err := f.Describe(ctx)
	if err != nil {
		if ctx.Err() == nil { // otherwise the node is stopping
			f.settings.Logger.Warn("describe this node", "err", err)
			f.engine.answered(err)
		}
		return false
	}
	f.engine.answered(nil)
	if len(f.settings.Labels) > 0 {
		labels := maps.Clone(f.settings.Labels)
		for k, v := range d.Engine.Labels {
			if _, own := labels[k]; !own {
				labels[k] = v
			}
		}
		d.Engine.Labels = labels
	}
	if own := f.settings.GenericResources; len(own) > 0 {
		d.Resources.GenericResources = mergeResources(own, d.Resources.GenericResources)
	}
	f.lookForVolumes(ctx)
	noStart := ""
	if f.startError != nil {
		noStart = f.startError()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current.Description, f.current.StartError = d, noStart
	return true
}

// lookAtHost records what does not depend on the engine. Without the host's networks, the next overlay could get one of
// their subnets.
func (f *facts) lookAtHost() {
	prefixes, err := hostPrefixes()
	if err != nil {
		f.settings.Logger.Warn("list the host's networks", "err", err)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current.HostPrefixes = prefixes
}

// mergeResources returns the resources of the node's flags, and the engine's of all other kinds.
func mergeResources(own, engine []swarm.GenericResource) []swarm.GenericResource {
	kind := func(r swarm.GenericResource) string {
		if r.NamedResourceSpec != nil {
			return r.NamedResourceSpec.Kind
		}
		if r.DiscreteResourceSpec != nil {
			return r.DiscreteResourceSpec.Kind
		}
		return ""
	}
	all := slices.Clone(own)
	for _, r := range engine {
		if !slices.ContainsFunc(own, func(o swarm.GenericResource) bool { return kind(o) == kind(r) }) {
			all = append(all, r)
		}
	}
	return all
}
