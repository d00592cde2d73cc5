package sched

import (
	"fmt"
	"slices"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
	"github.com/meshswarm/meshswarm/state/portrange"
	"github.com/meshswarm/meshswarm/state/reason"
)

// explainer describes the decisions about a service, with the same rules that make them. It drafts nothing.
type explainer struct {
	b        *board
	order    *startOrder
	stacks   *stackOrder
	assessor *assessor
	ranker   *ranker
}

// Explanation describes the leader's decisions about a service: where its next task could run and why not elsewhere,
// and what prevents its tasks from running as configured.
type Explanation struct {
	ServiceID string `json:"ServiceID"`
	Service   string `json:"Service"` // its name
	Mode      string `json:"Mode"`    // "replicated", "global", "replicated-job" or "global-job"
	// Wanted and Running are numbers of tasks. For a job, Wanted is how many have to complete. Completed is how many
	// have completed in a job's current iteration.
	Wanted    int `json:"Wanted"`
	Running   int `json:"Running"`
	Completed int `json:"Completed,omitempty"`
	// SpecVersion is the version of the spec that new tasks get.
	SpecVersion uint64              `json:"SpecVersion"`
	Update      *swarm.UpdateStatus `json:"Update,omitempty"`
	Rebalance   *state.Rebalance    `json:"Rebalance,omitempty"`
	// Summary says what would happen to another task now.
	Summary string `json:"Summary"`
	// Spread lists the labels that tasks are spread over, outermost first.
	Spread []string `json:"Spread,omitempty"`
	// Nodes has all nodes: first those that could get a task, in the order in which they would get one, and then the
	// others.
	Nodes []NodeExplanation `json:"Nodes"`
	// Tasks has an entry for each place that is not as configured.
	Tasks []TaskExplanation `json:"Tasks,omitempty"`
	// Reasons holds the codes and the private parts of all texts in the explanation.
	Reasons reason.Table `json:"Reasons,omitempty"`
}

// explanation is an Explanation that is being written.
type explanation struct {
	Explanation
	summary  reason.Message
	messages []reason.Message // for Reasons
}

// summarize adds a clause to the summary. The arguments are those of reason.Sprintf.
func (e *explanation) summarize(format string, args ...any) {
	e.summary = reason.Sprintf("%s; %s", e.summary, reason.Sprintf(format, args...))
}

// text returns the text of a message, and keeps the rest for Reasons.
func (e *explanation) text(m reason.Message) string {
	e.messages = append(e.messages, m)
	return m.String()
}

// addTask adds the entry for a task, or for a place without one.
func (e *explanation) addTask(x TaskExplanation, why reason.Message) {
	x.Reason = e.text(why)
	e.Tasks = append(e.Tasks, x)
}

// NodeExplanation is the scheduler's result for one node.
type NodeExplanation struct {
	ID       string `json:"ID"`
	Hostname string `json:"Hostname"`
	// Order is the position in which the node would be chosen, from 1. It is 0 if the node does not fit, or if the
	// service has a task for each node.
	Order int  `json:"Order,omitempty"`
	Fits  bool `json:"Fits"`
	// Filters has the results of all filters that apply to the service, in order.
	Filters []Verdict `json:"Filters"`
	// Branch has the node's values of the labels that tasks are spread over, and BranchTasks the number of the
	// service's tasks in each. Branches with few tasks are preferred.
	Branch      []string `json:"Branch,omitempty"`
	BranchTasks []int    `json:"BranchTasks,omitempty"`
	// Failures is how many tasks of the current spec failed in the last five minutes, which matters from five on. Next,
	// few ServiceTasks are preferred, and then few Tasks (of all services).
	Failures     int `json:"Failures"`
	ServiceTasks int `json:"ServiceTasks"`
	Tasks        int `json:"Tasks"`
	// HeldUntil is until when the node gets no new tasks because it went down repeatedly.
	HeldUntil *time.Time `json:"HeldUntil,omitempty"`
	// Volumes are those with data of the service's tasks, or that it shares, each with the task that it was created
	// for. Replacements of these tasks return to this node.
	Volumes []string `json:"Volumes,omitempty"`
}

// Verdict is the result of one filter for a node.
type Verdict struct {
	Filter string `json:"Filter"`
	OK     bool   `json:"OK"`
	// Detail is the reason why the node does not fit, with numbers.
	Detail string `json:"Detail,omitempty"`
}

// TaskExplanation describes a task that does not run as configured, and why.
type TaskExplanation struct {
	ID     string          `json:"ID,omitempty"`   // "" if there is no task yet
	Slot   int             `json:"Slot,omitempty"` // 0 for services with a task on each node
	NodeID string          `json:"NodeID,omitempty"`
	Node   string          `json:"Node,omitempty"` // its hostname
	State  swarm.TaskState `json:"State"`
	// DesiredState is the task's desired state.
	DesiredState swarm.TaskState `json:"DesiredState"`
	// Crashes is how many tasks in a row ended soon after their start, before this one in the same place.
	Crashes uint32 `json:"Crashes,omitempty"`
	Reason  string `json:"Reason"`
	// Next is when the leader checks the task again, unless it waits for a change.
	Next *time.Time `json:"Next,omitempty"`
}

// Explain explains the leader's decisions about a service, from a view at a certain time. It uses the same filters and
// the same order of nodes as the scheduler. The error is state.ErrNotFound if there is no such service.
//
// It reads the whole view, because the order of nodes depends on all their tasks.
func Explain(v state.View, serviceID string, now time.Time) (*Explanation, error) {
	return newParts(newBoard(v, now), Config{}).explainer.explain(serviceID)
}

func (ex *explainer) explain(serviceID string) (*Explanation, error) {
	b := ex.b
	s := b.services[serviceID]
	if s == nil || s.removed() {
		return nil, fmt.Errorf("service %s: %w", serviceID, state.ErrNotFound)
	}
	r := s.revision()
	if r == nil {
		return nil, fmt.Errorf("service %s: version %d of its spec: %w", serviceID, s.service.SpecVersion,
			state.ErrNotFound)
	}
	ex.assessor.assessAll(s)
	e := &explanation{
		ServiceID: s.id, Service: s.service.Spec.Name, Mode: string(s.service.Mode()), Wanted: ex.wantedTasks(s),
		Completed:   s.counts[finished],
		SpecVersion: s.service.SpecVersion, Update: s.service.UpdateStatus, Rebalance: s.service.Rebalance,
		Spread: r.spread}
	isRunning := func(t *state.Task) bool { return live(t) && !b.lost(t) && t.Status.State == swarm.TaskStateRunning }
	for p := range s.places {
		if slices.ContainsFunc(s.currentTasks(p), isRunning) {
			e.Running++
		}
	}
	ex.explainNodes(e, s, r)
	ex.explainClaims(e, s)
	ex.explainSharers(e, s)
	ex.explainSets(e)
	ex.explainPorts(e, s, b.view.Nodes())
	ex.explainTasks(e, s, state.Unreached(b.view.Nodes()))
	if !s.service.Stopped.IsZero() {
		ex.explainStopped(e, s)
	}
	if why := state.WhySetAside(b.view, s.service); !why.Empty() {
		e.summarize("%s", why)
	}
	leftOut, _ := devices.Problems(s.service.Spec.Labels)
	for _, p := range leftOut {
		e.summarize("it %s", reason.Private(p.Without()))
	}
	e.Summary = e.text(e.summary)
	e.Reasons = reason.TableOf(append(e.messages, s.service.UpdateMessage())...)
	return &e.Explanation, nil
}

// explainPorts adds the ingress ports that some nodes cannot serve, because another program uses them there, and those
// for which no node has addresses.
func (ex *explainer) explainPorts(e *explanation, s *serviceInfo, nodes []*state.Node) {
	// The filters explain host-mode ports.
	ingress := slices.DeleteFunc(slices.Clone(s.service.Endpoint.Ports), func(p swarm.PortConfig) bool {
		return !state.Ingress(p)
	})
	for _, r := range portrange.Fold(ingress) {
		if why := state.NowherePublished(nodes, s.service.Spec.Labels, r.First); why != "" {
			e.summarize("%s", why)
		}
	}
	index := portrange.NewIndex(&swarm.EndpointSpec{Ports: ingress})
	for _, id := range sorted(ex.b.nodes) {
		n := ex.b.nodes[id]
		if !n.node.Answers() {
			continue
		}
		for _, u := range portrange.Describe(index.Errors(n.node.PortErrors)) {
			e.summarize("%s not served on %s: %s", u.Subject(), nodeName(n), reason.Foreign(u.Cause))
		}
	}
}

// wantedTasks returns how many tasks a service should have, or complete.
func (ex *explainer) wantedTasks(s *serviceInfo) int {
	switch m := s.service.Mode(); {
	case m == state.ModeReplicated:
		return replicas(s.service)
	case s.service.Idle():
		return s.counts[finished]
	case m == state.ModeReplicatedJob:
		_, total := jobSize(s.service)
		return total
	default:
		n := 0
		for id := range ex.b.nodes {
			hasTask := s.occupancy(state.Place{NodeID: id}) != vacant
			if c := ex.assessor.coverage(s, id); c == wanted || (c == kept && hasTask) {
				n++
			}
		}
		return n
	}
}

// explainNodes adds the filters' results and the rank of each node, and starts the summary.
func (ex *explainer) explainNodes(e *explanation, s *serviceInfo, r *revisionInfo) {
	b := ex.b
	defer ex.ranker.discount(r)() // as the scheduler does
	j := newExplainingRun(r, b.now)
	j.lenient = s.service.Mode().PerNode()
	g := ex.ranker.candidates(j, placing)
	if g.empty() && len(b.held)+len(r.bindRule.preferred) > 0 {
		j = newExplainingRun(r, b.now)
		j.lenient = true
		g = ex.ranker.candidates(j, placing)
	}
	k := revisionKey{s.id, r.SpecVersion}
	order := map[*nodeInfo]int{}
	branches := map[*nodeInfo][]int{}
	for _, n := range b.nodes {
		if n.node != nil {
			branches[n] = g.counts(n)
		}
	}
	perNode := s.service.Mode().PerNode()
	switch shared := ex.sharedNode(s, r); {
	case shared != nil:
		e.summary = reason.Sprintf("another task would run on %s, or wait for it, because all share its volumes",
			shared.Name())
	case g.empty():
		e.summary = reason.Sprintf("another task would get no node: %s", j.explain())
	case perNode:
		e.summary = reason.Sprintf("%d of %d nodes may take a task", g.size(), len(branches))
	default:
		e.summary = reason.Sprintf("another task would run on %s", nodeName(g.best().node))
	}
	for place := 1; !g.empty(); place++ {
		best := *g.best()
		order[best.node] = place
		g.updateBest(false, best)
	}
	for _, id := range sorted(b.nodes) {
		n := b.nodes[id]
		if n.node == nil {
			continue
		}
		rank := j.r.rank(n, b.now)
		x := NodeExplanation{
			ID: id, Hostname: n.node.Description.Hostname, Order: order[n], Fits: order[n] > 0,
			Failures:     n.recentFailures(k, b.now),
			ServiceTasks: rank.same, Tasks: rank.active, HeldUntil: pointer(n.heldUntil(b.now)),
			Volumes: volumesOf(n, s),
		}
		if len(r.spread) > 0 {
			x.Branch, x.BranchTasks = n.branchOf(r.spread), branches[n]
		}
		for _, i := range r.filters {
			f := &pipeline[i]
			verdict := Verdict{Filter: f.name, OK: j.passes(i, n)}
			if !verdict.OK {
				verdict.Detail = e.text(f.why(j, n))
			}
			x.Filters = append(x.Filters, verdict)
		}
		e.Nodes = append(e.Nodes, x)
	}
	slices.SortStableFunc(e.Nodes, func(x, y NodeExplanation) int {
		if x.Fits != y.Fits {
			if x.Fits {
				return -1
			}
			return 1
		}
		return x.Order - y.Order
	})
	if perNode {
		for i := range e.Nodes {
			e.Nodes[i].Order = 0
		}
	}
}

func pointer(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

// explainStopped replaces the reasons for the tasks of a stopped service.
func (ex *explainer) explainStopped(e *explanation, s *serviceInfo) {
	why := "its stack is " + s.service.StackState()
	if s.service.Starting {
		why = "starts after " + ex.stacks.startAwaits(s)
		if ex.stacks.startAwaits(s) == "" {
			why = "starting"
		}
	} else if dependent := ex.stacks.stopAwaits(s); dependent != "" {
		why = "stops after service " + dependent
	}
	e.Tasks = nil
	e.addTask(TaskExplanation{}, reason.Public(why))
}
