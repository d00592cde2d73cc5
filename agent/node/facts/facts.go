// Package facts collects what a node reports about itself to the leader: its engine, machine, addresses and keys.
//
// A new fact is a field of dispatch.Facts (agent/manager/dispatch/messages.go). The leader copies it to the stored node
// in agent/manager/dispatch/facts.go.
package facts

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

	"github.com/meshswarm/meshswarm/agent/manager/dispatch"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/hostnet"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

const (
	// factsEvery is how often a node looks at itself again, as Swarm's nodes do.
	factsEvery = 20 * time.Second
	// glanceEvery is how often the node checks the facts that are cheap to read, and that users change and then try at
	// once.
	glanceEvery = time.Second
	// firstLook is how long a session waits for the first description of the node. Without one, a restarted node would
	// seem to the leader to have lost its CPUs and labels, and its tasks would be moved.
	firstLook = 5 * time.Second
	// diskPatience is how long Run waits for the last look at the disk. A call on a broken disk may never return.
	diskPatience = time.Second
	// maxElsewhere limits the list of published ports that are bound to addresses which this node does not have.
	maxElsewhere = 512
)

// describer describes the node as its engine sees it (executor.Executor).
type describer interface {
	Describe(ctx context.Context) (swarm.NodeDescription, error)
	DataVolumes(ctx context.Context) ([]state.Volume, error)
	DataPaths(ctx context.Context) ([]state.DataPath, error)
	VolumesDir() string
	BindSource(ctx context.Context, path string) (state.BindSource, error)
}

// Config says where the facts come from.
type Config struct {
	// Level returns the level of the swarm that the node supports.
	Level func() int
	// SwarmLevel returns the level that the swarm has, as far as the node knows. The default is this program's.
	SwarmLevel func() int

	Settings config.Settings
	Engine   describer
	// StartError returns why no container can start; "" if one can.
	StartError func() string
	// MeshKey and NextMeshKey are the node's public WireGuard keys.
	MeshKey, NextMeshKey string
	// Trusts returns the root CAs that this node trusts.
	Trusts func() []string
	// HasSets reports whether the node takes part in a volume set.
	HasSets func() bool
	// Measure returns the size of a path of the machine, counted up to limit (disk.Disk.Measure). If it is nil, the
	// node reports no paths.
	Measure func(ctx context.Context, path string, limit int64) (int64, error)
	// Changed is called when there are new facts.
	Changed func()
}

// Facts are what a node reports about itself, collected from the parts that know.
type Facts struct {
	Config
	// Watch knows whether the engine answers.
	Watch *EngineWatch
	// looked is closed after the first call of look, even if the engine did not answer.
	looked chan struct{}
	// volumes: the list of volumes may have changed.
	volumes chan struct{}
	// newSources: the leader has sent the paths to watch.
	newSources chan struct{}
	// newPaths: the result of wantedPaths may have changed.
	newPaths chan struct{}

	mu      sync.Mutex
	current dispatch.Facts
	name    string   // the machine's, if the node has no other
	sources []string // the paths to watch
	// tasks and sets are from the assignments.
	tasks map[string]state.AssignedTask
	sets  map[string]state.VolumeSet
}

// New constructs the facts of a node that has not looked at itself yet.
func New(c Config) *Facts {
	if c.SwarmLevel == nil {
		c.SwarmLevel = func() int { return state.Level }
	}

	s := c.Settings
	return &Facts{
		Config:     c,
		Watch:      &EngineWatch{patience: s.EngineTimeout, lag: lag.Process, changed: c.Changed},
		looked:     make(chan struct{}),
		volumes:    make(chan struct{}, 1),
		newSources: make(chan struct{}, 1),
		newPaths:   make(chan struct{}, 1),
		current: dispatch.Facts{
			Addr:        s.Advertise.Addr().String(),
			ControlAddr: s.Advertise.String(),
			Endpoint:    s.MeshAt,
			MinPort:     hostnet.MinPort(),
			MeshKey:     c.MeshKey,
			NextMeshKey: c.NextMeshKey,
			Description: swarm.NodeDescription{Hostname: s.Hostname},
		},
	}
}

// Get returns the facts for the session, at its start and after Changed was called. It waits for the first look, but
// not long.
func (f *Facts) Get() dispatch.Facts {
	select {
	case <-f.looked:
	case <-time.After(firstLook):
	}
	level, swarmLevel := f.Level(), f.SwarmLevel()
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.current
	if f.name != "" {
		c.Description.Hostname = f.name
	}
	state.SetProgram(&c.Description, state.Program{Version: f.Settings.Version, Level: level})
	c.PortErrors = maps.Clone(c.PortErrors)
	c.BindSources = maps.Clone(c.BindSources)
	c.MachinePaths = forLevel(c.MachinePaths, swarmLevel)
	c.Trusts = f.Trusts()
	var givenUp bool
	c.EngineError, givenUp = f.Watch.State()
	c.Leaving = c.Leaving || givenUp
	return c
}

// update changes the facts, and has them sent.
func (f *Facts) update(change func(*dispatch.Facts)) {
	f.mu.Lock()
	change(&f.current)
	f.mu.Unlock()
	f.Changed()
}

// Leave reports to the leader that this node is about to stop.
func (f *Facts) Leave() {
	f.update(func(c *dispatch.Facts) { c.Leaving = true })
}

// SetMeshKeys takes the node's public WireGuard keys.
func (f *Facts) SetMeshKeys(present, next string) {
	f.update(func(c *dispatch.Facts) { c.MeshKey, c.NextMeshKey = present, next })
}

// SetAddr takes another address of the node's control port.
func (f *Facts) SetAddr(a netip.AddrPort) {
	f.update(func(c *dispatch.Facts) {
		c.Addr, c.ControlAddr = a.Addr().String(), a.String()
		if f.Settings.DataPathAddr == "" {
			c.Endpoint = netip.AddrPortFrom(a.Addr(), c.Endpoint.Port())
		}
	})
}

// SetUnreached takes the IDs of the nodes that the mesh does not reach.
func (f *Facts) SetUnreached(nodes []string) {
	f.mu.Lock()
	same := slices.Equal(f.current.Unreached, nodes)
	f.current.Unreached = nodes
	f.mu.Unlock()
	if !same {
		f.Changed()
	}
}

// SetPorts takes the data plane's report on published ports ("tcp/80"); the API writes them "80/tcp".
func (f *Facts) SetPorts(errs map[string]string, elsewhere []string) {
	apiKey := func(key string) string {
		proto, port, _ := strings.Cut(key, "/")
		return port + "/" + proto
	}
	ports := make(map[string]string, len(errs))
	for k, v := range errs {
		ports[apiKey(k)] = v
	}
	var others []string
	for _, k := range elsewhere[:min(len(elsewhere), maxElsewhere)] {
		others = append(others, apiKey(k))
	}
	f.update(func(c *dispatch.Facts) { c.PortErrors, c.PortsElsewhere = portrange.Bound(ports), others })
}

// Ports returns the errors that SetPorts took last.
func (f *Facts) Ports() map[string]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current.PortErrors // replaced as a whole, never changed
}

// Run looks at the engine and the host periodically. While the engine is away, the last description stays.
func (f *Facts) Run(ctx context.Context) error {
	tick := time.NewTicker(factsEvery)
	defer tick.Stop()
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		var watchers sync.WaitGroup
		watchers.Go(func() { f.watchDisk(ctx) })
		watchers.Go(func() { f.followSources(ctx) })
		watchers.Go(func() { f.followPaths(ctx) })
		watchers.Wait()
	}()
	for first := true; ; first = false {
		seen := f.look(ctx)
		if first {
			close(f.looked)
		}
		if seen {
			f.Changed()
		}
		for again := false; !again; {
			select {
			case <-ctx.Done():
				select {
				case <-watched:
				case <-time.After(diskPatience):
				}
				return nil
			case <-f.volumes:
				if f.lookForVolumes(ctx) {
					f.Changed()
				}
			case <-time.After(ctxtime.UntilAligned(glanceEvery)):
				if f.glance(f.Settings.Name(), hostnet.MinPort()) {
					f.Changed()
				}
			case <-tick.C:
				again = true
			}
		}
	}
}

// glance takes the node's name and the lowest port that it may open, and reports whether one has changed.
func (f *Facts) glance(name string, port uint16) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	same := name == cmp.Or(f.name, f.Settings.Hostname) && port == f.current.MinPort
	f.current.MinPort = port
	if f.Settings.MachineName {
		f.name = name
	}
	return !same
}

// VolumesChanged makes Run list the volumes soon.
func (f *Facts) VolumesChanged() {
	wakeup.Send(f.volumes)
}

// lookForVolumes reports whether the list of volumes has changed. If they cannot be listed, the last list stays.
func (f *Facts) lookForVolumes(ctx context.Context) bool {
	volumes, err := f.Engine.DataVolumes(ctx)
	var paths []state.DataPath
	if err == nil {
		paths, err = f.Engine.DataPaths(ctx)
	}
	if err != nil {
		f.Settings.Logger.Warn("list this node's volumes", "err", err)
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	same := f.current.Volumes != nil && slices.EqualFunc(f.current.Volumes, volumes, state.Volume.Equal) &&
		slices.Equal(f.current.Paths, paths)
	f.current.Volumes, f.current.Paths = volumes, paths
	if !same {
		wakeup.Send(f.newPaths)
	}
	return !same
}

// look refreshes the facts about the host, the engine and the volumes. It reports whether the engine answered.
func (f *Facts) look(ctx context.Context) bool {
	f.lookAtHost()
	d, err := f.Engine.Describe(ctx)
	if err != nil {
		if ctx.Err() == nil { // otherwise the node is stopping
			f.Settings.Logger.Warn("describe this node", "err", err)
			f.Watch.Answered(err)
		}
		return false
	}
	f.Watch.Answered(nil)
	if len(f.Settings.Labels) > 0 {
		labels := map[string]string{}
		maps.Copy(labels, d.Engine.Labels)
		maps.Copy(labels, f.Settings.Labels)
		d.Engine.Labels = labels
	}
	if own := f.Settings.GenericResources; len(own) > 0 {
		d.Resources.GenericResources = mergeResources(own, d.Resources.GenericResources)
	}
	f.lookForVolumes(ctx)
	noStart := f.StartError()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.current.Description, f.current.StartError = d, noStart
	return true
}

// lookAtHost records what does not depend on the engine. Without the host's networks, the next overlay could get one of
// their subnets.
func (f *Facts) lookAtHost() {
	prefixes, err := hostnet.Prefixes()
	if err != nil {
		f.Settings.Logger.Warn("list the host's networks", "err", err)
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
