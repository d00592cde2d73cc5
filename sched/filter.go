package sched

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/sched/constraint"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// filter is a reason why a node may not get a task.
type filter struct {
	name string
	// asks reports whether the filter applies to a revision; nil if it applies to all.
	asks func(r *revisionInfo) bool
	fits func(j *filterRun, n *nodeInfo) bool
	// changes is set if the result for a node may change when the node gets a task of the revision.
	changes bool
	// preferenceOnly is set if the filter only prefers other nodes. It does not apply to tasks that no other node can
	// run.
	preferenceOnly bool
	// text returns the message for a number of refused nodes, in Swarm's words. reasons, if set, adds what those nodes
	// lack. why returns the message for a single node that does not fit, with its numbers.
	text    func(nodes int) string
	reasons *filterReasons
	why     func(j *filterRun, n *nodeInfo) reason.Message
}

// filters is the number of filters.
const filters = 17

// pipeline has the filters in the order in which they are applied. A node counts as refused by the first one that it
// fails.
var pipeline = [filters]filter{
	{
		name: "ready", fits: func(_ *filterRun, n *nodeInfo) bool { return ready(n.node) },
		text: func(n int) string {
			if n == 1 {
				return "1 node not available for new tasks"
			}
			return fmt.Sprintf("%d nodes not available for new tasks", n)
		},
		reasons: availabilityReasons, why: whyNotReady,
	},
	{
		name: "hold-down", preferenceOnly: true,
		fits: func(j *filterRun, n *nodeInfo) bool { return n.heldUntil(j.now).IsZero() },
		text: on("held down after it went down repeatedly"), why: whyHeld,
	},
	{
		name: "resources", asks: func(r *revisionInfo) bool { return r.cpu > 0 || r.memory > 0 || len(r.generic) > 0 },
		changes: true,
		fits:    func(j *filterRun, n *nodeInfo) bool { return resourcesFit(n, j.r) },
		text:    on("insufficient resources"), reasons: resourceReasons, why: whyNoResources,
	},
	{
		name: "plugins", asks: func(r *revisionInfo) bool { return len(r.volumeDrivers) > 0 || r.logDriver != "" },
		fits: func(j *filterRun, n *nodeInfo) bool { return missingPlugin(n, j.r) == "" },
		text: on("missing plugin"), reasons: pluginReasons,
		why: func(j *filterRun, n *nodeInfo) reason.Message {
			return reason.Sprintf("has no %s", reason.Private(missingPlugin(n, j.r)))
		},
	},
	{
		name: "limits", asks: func(r *revisionInfo) bool { return len(r.limits) > 0 },
		fits: func(j *filterRun, n *nodeInfo) bool { return len(missingLimits(j.r, n)) == 0 },
		text: on("limits not supported"), reasons: limitReasons,
		why: func(j *filterRun, n *nodeInfo) reason.Message {
			return reason.Public("its engine cannot limit " + strings.Join(missingLimits(j.r, n), ", "))
		},
	},
	{
		name: "runtime", asks: func(r *revisionInfo) bool { return r.gVisor },
		fits: func(_ *filterRun, n *nodeInfo) bool { return state.RuntimeOf(&n.node.Description).CanGVisor },
		text: on("gVisor (" + state.LabelRuntime + ") not available"), why: whyNoGVisor,
	},
	engineFilter(),
	{
		name: "constraints", asks: func(r *revisionInfo) bool { return r.constraints.Len() > 0 },
		fits: func(j *filterRun, n *nodeInfo) bool { return j.r.constraints.Match(n.node) },
		text: on("scheduling constraints not satisfied"), reasons: constraintReasons,
		why: func(j *filterRun, n *nodeInfo) reason.Message {
			return reason.Private(j.r.constraints.Broken(n.node))
		},
	},
	{
		name: "platform", asks: func(r *revisionInfo) bool { return len(r.platforms) > 0 },
		fits: func(j *filterRun, n *nodeInfo) bool { return j.r.platformFits(n.node) },
		text: on("unsupported platform"), reasons: platformReasons, why: whyNoPlatform,
	},
	sourcesFilter("bind mounts", func(r *revisionInfo) []bindNeed { return r.bindRule.paths() }),
	devicesFilter(),
	{
		name: "privileged ports", asks: func(r *revisionInfo) bool { return len(r.hostPorts) > 0 && !r.own },
		fits:    func(j *filterRun, n *nodeInfo) bool { return portsAllowed(n, j.r) },
		text:    on("host-mode port needs privileges"),
		reasons: lowPortReasons, why: func(_ *filterRun, n *nodeInfo) reason.Message {
			return reason.Sprintf("its agent may not open ports below %d", n.node.MinPort)
		},
	},
	{
		name: "host ports", asks: func(r *revisionInfo) bool { return len(r.hostPorts) > 0 }, changes: true,
		fits: func(j *filterRun, n *nodeInfo) bool { return portsFree(n, j.r) },
		text: on("host-mode port already in use"), reasons: takenPortReasons, why: whyPortUsed,
	},
	{
		name: "max replicas per node", asks: func(r *revisionInfo) bool { return r.maxReplicas > 0 }, changes: true,
		fits: func(j *filterRun, n *nodeInfo) bool { return replicasFit(n, j.r) },
		text: func(int) string { return "max replicas per node limit exceed" },
		why: func(j *filterRun, n *nodeInfo) reason.Message {
			return reason.Sprintf("has %d of at most %d tasks of the service", n.by[j.r.ServiceID], j.r.maxReplicas)
		},
	},
	{
		name: "cluster volumes", asks: func(r *revisionInfo) bool { return len(r.mounts) > 0 }, changes: true,
		fits: func(j *filterRun, n *nodeInfo) bool { return volumesFit(n, j.r) },
		text: on("cannot fulfill requested CSI volume mounts"), reasons: volumeReasons, why: whyNoVolume,
	},
	preferredSourcesFilter(),
	{
		name: "disk", preferenceOnly: true, fits: func(_ *filterRun, n *nodeInfo) bool { return !badDisk(n.node) },
		text: on("disk full or failing"),
		why: func(*filterRun, *nodeInfo) reason.Message {
			return reason.Public("its disk is full or fails")
		},
	},
}

// on returns a filter's text function, which appends "on N nodes" to what.
func on(what string) func(int) string {
	return func(nodes int) string {
		if nodes == 1 {
			return what + " on 1 node"
		}
		return fmt.Sprintf("%s on %d nodes", what, nodes)
	}
}

// filterRun applies the filters to nodes for tasks of a revision, and counts the failures of each. If explains is set,
// it also records what the nodes lack.
type filterRun struct {
	r        *revisionInfo
	now      time.Time
	explains bool
	// lenient is set if no other node can run the tasks, so that filters with preferenceOnly do not apply.
	lenient bool
	refused [filters]int
	lacked  [filters]uint64
	surveys map[string]pathSurvey // by path
}

func newFilterRun(r *revisionInfo, now time.Time) *filterRun { return &filterRun{r: r, now: now} }

func newExplainingRun(r *revisionInfo, now time.Time) *filterRun {
	return &filterRun{r: r, now: now, explains: true}
}

// fits applies all filters for the revision, and counts the first failure.
func (j *filterRun) fits(n *nodeInfo) bool { return j.passesAll(j.r.filters, n) }

// fitsStill checks a node again that was suitable and has got a task.
func (j *filterRun) fitsStill(n *nodeInfo) bool { return j.passesAll(j.r.changing, n) }

func (j *filterRun) passesAll(which []int, n *nodeInfo) bool {
	for _, i := range which {
		if !j.passes(i, n) {
			j.refuse(i, n)
			return false
		}
	}
	return true
}

func (j *filterRun) passes(i int, n *nodeInfo) bool {
	waived := j.lenient && pipeline[i].preferenceOnly
	return waived || pipeline[i].fits(j, n)
}

// unasked are the filters that apply to every revision.
var unasked = slices.DeleteFunc(slices.Clone(pipeline[:]), func(f filter) bool { return f.asks != nil })

// selectFilters determines the filters that apply to a revision. It also determines the revision's class: revisions in
// a class have the same results from the filters that do not change while tasks are placed.
func (r *revisionInfo) selectFilters() {
	r.filters = make([]int, 0, filters)
	r.lasting = make([]int, 0, filters)
	r.changing = nil
	r.ask, r.class = "", ""
	for i := range pipeline {
		f := &pipeline[i]
		if f.asks != nil && !f.asks(r) {
			continue
		}
		r.filters = append(r.filters, i)
		if f.changes {
			r.changing = append(r.changing, i)
		} else {
			r.lasting = append(r.lasting, i)
		}
	}
	if len(r.filters) == len(unasked) {
		return // like most revisions, it has no requirements: these share the class ""
	}
	var ports []uint32
	for _, p := range r.hostPorts {
		if !r.own {
			ports = append(ports, p.port)
		}
	}
	slices.Sort(ports)
	r.class = fmt.Sprintf("%q %q %q %q %q %q %t %d", r.constraints.Texts(), r.platforms, r.volumeDrivers, r.logDriver,
		r.limits, r.gaps, r.gVisor, ports[:min(1, len(ports))])
	r.class += r.bindRule.class()
	r.ask = fmt.Sprintf("%s %d %d %v %v", r.class, r.cpu, r.memory, r.generic, r.hostRanges)
	for _, m := range r.mounts {
		r.ask += fmt.Sprintf(" %q %t", m.Source, m.ReadOnly)
	}
}

// explain returns the reason why there is no node.
func (j *filterRun) explain() reason.Message {
	if why := j.reasons(); !why.Empty() {
		return reason.Sprintf("no suitable node (%s)", why)
	}
	return reason.Public("no suitable node")
}

// reasons returns the refusals, the most frequent reason first.
func (j *filterRun) reasons() reason.Message {
	order := make([]int, len(pipeline))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(j.refused[b], j.refused[a]) })
	var texts []reason.Message
	for _, i := range order {
		if n := j.refused[i]; n > 0 {
			texts = append(texts, reason.Sprintf("%s%s", pipeline[i].text(n), j.lacking(i)))
		}
	}
	return reason.Join(texts, "; ")
}

// ready reports whether a node, which may be nil, accepts new tasks.
func ready(n *state.Node) bool {
	if n == nil || n.Leaving {
		return false
	}
	return n.Status.State == swarm.NodeStateReady && active(n)
}

func whyNotReady(_ *filterRun, n *nodeInfo) reason.Message {
	if s := n.node.Status; s.State != swarm.NodeStateReady && !n.node.WithoutTasks() {
		if s.Message != "" {
			return reason.Sprintf("is %s: %s", s.State, n.node.StatusMessage())
		}
		return reason.Sprintf("is %s", s.State)
	}
	if n.node.Leaving {
		return reason.Public("is about to stop")
	}
	return reason.Sprintf("its availability is %s", n.node.Spec.Availability)
}

// leastDisk is the free space below which a task would hardly start, in bytes.
const leastDisk = 16 << 20

func badDisk(n *state.Node) bool {
	full := n.Disk.Volumes > 0 && n.Disk.Volumes < leastDisk
	return full || n.Disk.Err != ""
}

// resourcesFit reports whether the unreserved resources of a node are enough for another task.
func resourcesFit(n *nodeInfo, r *revisionInfo) bool {
	has := &n.node.Description.Resources
	if r.cpu > 0 && r.cpu > has.NanoCPUs-n.cpu {
		return false
	}
	if r.memory > 0 && r.memory > has.MemoryBytes-n.memory {
		return false
	}
	for _, g := range r.generic {
		if n.generic.free(g.kind) < g.amount {
			return false
		}
	}
	return true
}

// missingPlugin returns a plugin that a revision needs and a node's engine does not have, or "".
//
// All networks are our own, whatever their driver is called. Engines that report no log drivers at all are old, and do
// have some.
func missingPlugin(n *nodeInfo, r *revisionInfo) string {
	for _, d := range r.volumeDrivers {
		if found, _ := findPlugin(n, "Volume", d); !found {
			return fmt.Sprintf("volume driver %q", d)
		}
	}
	if r.logDriver != "" {
		if found, any := findPlugin(n, "Log", r.logDriver); !found && any {
			return fmt.Sprintf("log driver %q", r.logDriver)
		}
	}
	return ""
}

// findPlugin reports whether a node has a plugin, and whether it reports any of this type.
func findPlugin(n *nodeInfo, kind, name string) (found, any bool) {
	for _, p := range n.node.Description.Engine.Plugins {
		if p.Type != kind {
			continue
		}
		any = true
		if p.Name == name || strings.TrimSuffix(p.Name, ":latest") == name {
			return true, true
		}
	}
	return false, any
}

// missingLimits returns the limits of a revision that a node's engine cannot enforce.
func missingLimits(r *revisionInfo, n *nodeInfo) (out []string) {
	for _, l := range r.limits {
		if !state.CanLimit(&n.node.Description, l) {
			out = append(out, string(l))
		}
	}
	return out
}

func whyNoGVisor(_ *filterRun, n *nodeInfo) reason.Message {
	r := state.RuntimeOf(&n.node.Description)
	if r.Name == "" {
		return reason.Public("only the built-in engine has gVisor")
	}
	if r.WithoutNamespaces() {
		return reason.Sprintf("its gVisor has no namespaces (%s), and isolates less: `meshswarm doctor` says "+
			"what to do", r.Name)
	}
	return reason.Public("its built-in engine cannot run gVisor: `meshswarm doctor` there says why")
}

// platformFits reports whether a node can run an image for these platforms. An image that exists only for 32 bits also
// runs on the 64-bit successor of its architecture, except in gVisor.
func (i *revisionInfo) platformFits(n *state.Node) bool {
	has := n.Description.Platform
	offers := func(architecture string) bool {
		return slices.ContainsFunc(i.platforms, func(p swarm.Platform) bool {
			archFits := p.Architecture == "" || constraint.Arch(p.Architecture) == architecture
			osFits := p.OS == "" || strings.EqualFold(p.OS, has.OS)
			return archFits && osFits
		})
	}
	if len(i.platforms) == 0 || offers(constraint.Arch(has.Architecture)) {
		return true
	}
	narrow, known := map[string]string{"amd64": "386", "arm64": "arm"}[constraint.Arch(has.Architecture)]
	if !known || !offers(narrow) {
		return false
	}
	only32Bits := !offers("amd64") && !offers("arm64")
	return only32Bits && !state.InGVisor(&i.Spec, &n.Description)
}

func whyNoPlatform(j *filterRun, n *nodeInfo) reason.Message {
	has := n.node.Description.Platform
	return reason.Sprintf("is %s/%s, the image is for %s", has.OS, has.Architecture, platforms(j.r))
}

// portsAllowed reports whether a node's agent may open all of a revision's host-mode ports, which may be privileged.
func portsAllowed(n *nodeInfo, r *revisionInfo) bool {
	return !slices.ContainsFunc(r.hostPorts, func(p portKey) bool { return p.port < uint32(n.node.MinPort) })
}

func portsFree(n *nodeInfo, r *revisionInfo) bool {
	hasTask := func(p portKey) bool { return n.ports[p] > 0 }
	return !slices.ContainsFunc(r.hostPorts, hasTask) && !slices.ContainsFunc(r.neededPorts, n.hasPort)
}

// hasPort reports whether a host-mode port is in use on a node, by a task or by another program that the node's agent
// has found.
func (n *nodeInfo) hasPort(p portKey) bool { return n.ports[p] > 0 || n.portError(p) != "" }

func (n *nodeInfo) portError(p portKey) string {
	if len(n.node.PortErrors) == 0 {
		return ""
	}
	return n.node.PortErrors[fmt.Sprintf("%d/%s", p.port, p.proto)]
}

func whyPortUsed(j *filterRun, n *nodeInfo) reason.Message {
	for _, p := range j.r.hostPorts {
		if n.ports[p] > 0 {
			return reason.Sprintf("port %d/%s is in use by another task", p.port, p.proto)
		}
	}
	for _, p := range j.r.neededPorts {
		if e := n.portError(p); e != "" {
			return reason.Foreign(e)
		}
	}
	return reason.Message{}
}

func replicasFit(n *nodeInfo, r *revisionInfo) bool {
	return r.maxReplicas == 0 || uint64(n.by[r.ServiceID]) < r.maxReplicas
}

func volumesFit(n *nodeInfo, r *revisionInfo) bool {
	_, no := r.clusterVolumes.choose(r.mounts, n)
	return no == nil
}

func whyNoVolume(j *filterRun, n *nodeInfo) reason.Message {
	if _, no := j.r.clusterVolumes.choose(j.r.mounts, n); no != nil {
		return reason.Private(no.text)
	}
	return reason.Message{}
}
