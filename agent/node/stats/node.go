package stats

import (
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// minSpan is the shortest time between two reports that gives rates.
const minSpan = uint64(100 * time.Millisecond)

// pair identifies the traffic between two services by their IDs: from is the clients' service, or "" for a published
// port, and to is the servers'.
type pair struct{ from, to string }

// rates are Counts per second.
type rates struct{ sent, received, connections, refusals, retransmissions, handshakes, rtt float64 }

func (r *rates) add(o rates) {
	r.sent += o.sent
	r.received += o.received
	r.connections += o.connections
	r.refusals += o.refusals
	r.retransmissions += o.retransmissions
	r.handshakes += o.handshakes
	r.rtt += o.rtt
}

// tcp returns the figures of connections. Without a new handshake the round trip stays as it was.
func (r rates) tcp(lastRTT float64) api.TCPStats {
	s := api.TCPStats{
		Connections: r.connections, Refusals: r.refusals, Retransmissions: r.retransmissions, RTT: lastRTT,
	}
	if r.handshakes > 0 {
		s.RTT = r.rtt / r.handshakes / 1e9
	}
	return s
}

func (c Counts) since(o Counts) Counts {
	return Counts{
		since(c.Sent, o.Sent), since(c.Received, o.Received), since(c.Connections, o.Connections),
		since(c.Refusals, o.Refusals), since(c.Retransmissions, o.Retransmissions),
		since(c.Handshakes, o.Handshakes), since(c.RTT, o.RTT),
	}
}

func (c Counts) plus(o Counts) Counts {
	return Counts{
		c.Sent + o.Sent, c.Received + o.Received, c.Connections + o.Connections, c.Refusals + o.Refusals,
		c.Retransmissions + o.Retransmissions, c.Handshakes + o.Handshakes, c.RTT + o.RTT,
	}
}

func (c Counts) times(f float64) rates {
	return rates{
		float64(c.Sent) * f, float64(c.Received) * f, float64(c.Connections) * f, float64(c.Refusals) * f,
		float64(c.Retransmissions) * f, float64(c.Handshakes) * f, float64(c.RTT) * f,
	}
}

// node is a node's last report, checked, with the rates since the one before. It is immutable.
type node struct {
	// report is without its tasks and pairs.
	report Report
	// at is the time of the round that fetched the report.
	at  time.Time
	cpu float64
	// idle: it has rates, but no tasks and no traffic.
	idle  bool
	tasks map[string]*task
	pairs map[pair]share
	sites map[string]siteShare // by route
	// perSecond converts the growth of a counter since the previous report into a rate. It is 0 for a first report.
	perSecond float64
}

// task is a task in a report.
type task struct {
	*state.Task
	Resources
	Counts
	rates rates
	usage api.Usage
}

// share is a node's part of a pair's traffic.
type share struct {
	total Counts
	// grown is what this report adds; it and rates are 0 if the node has nothing to do with the pair.
	grown Counts
	rates rates
	// involved: the node has a task of one of the services, or the clients are those of a published port.
	involved bool
}

// newNode checks a report against the store. last is the node's report before, or nil. The result is last itself if the
// node has not measured again.
func newNode(v state.View, id string, r *Report, last *node, now time.Time) *node {
	perSecond := 0.0 // without a report of the same process before, the totals are only where the next rates begin
	switch {
	case last == nil || r.Clock < last.report.Clock:
		last = &node{}
	case r.Clock-last.report.Clock < minSpan:
		return last
	default:
		perSecond = 1e9 / float64(r.Clock-last.report.Clock)
	}
	n := &node{report: *r, at: now, tasks: make(map[string]*task, len(r.Tasks)), pairs: map[pair]share{}}
	n.report.Tasks, n.report.Pairs, n.report.Sites = nil, nil, nil
	n.perSecond = perSecond
	n.report.Relayed = knownNodes(v, r.Relayed)
	n.report.Unreached = knownNodes(v, r.Unreached)
	n.cpu = float64(since(r.CPU, last.report.CPU)) * perSecond / 1e9
	for _, t := range r.Tasks {
		if stored := v.Task(t.ID); stored != nil && stored.NodeID == id && !stored.Single() {
			n.tasks[stored.ID] = newTask(stored, t, last.tasks[t.ID], perSecond)
		}
	}
	n.idle = perSecond > 0 && len(n.tasks) == 0
	n.addSites(r.Sites, last)
	hosted := map[string]bool{"": true}
	for _, t := range v.TasksByNode(id) {
		hosted[t.ServiceID] = true
	}
	for _, p := range r.Pairs {
		key, ok := knownPair(v, pair{p.From, p.To})
		if !ok {
			continue
		}
		s := share{total: p.Counts, involved: hosted[key.from] || hosted[key.to]}
		if s.involved && perSecond > 0 {
			s.grown = p.since(last.pairs[key].total)
			s.rates = s.grown.times(perSecond)
			n.idle = n.idle && s.grown == Counts{}
		}
		n.pairs[key] = s
	}
	return n
}

// validFor returns how long, in addition to two rounds, the report stays valid if no new one arrives.
func (n *node) validFor() time.Duration {
	if n.report.Pace.Starved {
		return staleAfter + lateTimeout
	}
	return staleAfter
}

// mayRest reports whether an idle node was asked recently enough to be skipped in this round. n may be nil.
func (n *node) mayRest(now time.Time) bool { return n != nil && n.idle && now.Sub(n.at) < idleInterval }

func newTask(stored *state.Task, r TaskReport, last *task, perSecond float64) *task {
	t := &task{Task: stored, Resources: r.Resources, Counts: r.Counts, usage: api.Usage{Memory: r.Memory}}
	if last == nil {
		return t
	}
	t.rates = r.since(last.Counts).times(perSecond)
	t.usage = api.Usage{
		CPU:       float64(since(r.CPU, last.CPU)) * perSecond / 1e9,
		Memory:    r.Memory,
		DiskRead:  float64(since(r.Read, last.Read)) * perSecond,
		DiskWrite: float64(since(r.Written, last.Written)) * perSecond,
		BytesIn:   t.rates.received,
		BytesOut:  t.rates.sent,
		TCPStats:  t.rates.tcp(last.usage.RTT),
	}
	return t
}

// knownPair reports whether the store has a pair's services. The result reuses the store's ID strings, so that the
// reports of all nodes share their memory.
func knownPair(v state.View, p pair) (pair, bool) {
	to := v.Service(p.to)
	if to == nil || to.PendingDelete {
		return p, false
	}
	if p.from == "" {
		return pair{to: to.ID}, true
	}
	from := v.Service(p.from)
	if from == nil || from.PendingDelete {
		return p, false
	}
	return pair{from.ID, to.ID}, true
}

func knownNodes(v state.View, ids []string) (known []string) {
	for _, id := range ids {
		if n := v.Node(id); n != nil {
			known = append(known, n.ID)
		}
	}
	return known
}

// addUsage adds all but the figures of connections.
func addUsage(sum *api.Usage, u api.Usage) {
	sum.CPU += u.CPU
	sum.Memory += u.Memory
	sum.DiskRead += u.DiskRead
	sum.DiskWrite += u.DiskWrite
	sum.BytesIn += u.BytesIn
	sum.BytesOut += u.BytesOut
}
