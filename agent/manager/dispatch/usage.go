package dispatch

import (
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/sched/sleep"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A node tells the leader which of the services that may sleep are in use (netstack/gate). It does so only when that
// changes, which is at the first client, after a pause and after the idle time. A change goes with the next Applied at
// the latest. So when the low-water mark has reached the index at which a stack was closed, the leader knows of every
// client that has come before.

const (
	// usagePause is the least time between two messages that only have a node's usage.
	usagePause = 20 * time.Millisecond
	// maxCause limits the text that says who has used a service, in bytes.
	maxCause = 200
	// maxMemory limits the memory that a node reports, so that no sum overflows.
	maxMemory = 1 << 48
)

// UsageSource has the services that are in use on a node. gate.Set implements it.
type UsageSource interface {
	// Usage returns new maps, as in sleep.Usage.
	Usage() (causes map[string]string, idle map[string]time.Time)
	Changed() <-chan struct{}
}

// LoadSource has a node's memory. stats.LoadMeter implements it.
type LoadSource interface {
	Load() *sleep.Load
	Changed() <-chan struct{}
}

// reportedUsage is what a node has sent last. Its fields are replaced, never changed.
type reportedUsage struct {
	causes map[string]string
	idle   map[string]time.Time
	load   *sleep.Load
}

// usageSender decides when a session sends the node's usage. The session's sender waits for changed and paused.
type usageSender struct {
	source  UsageSource // may be nil
	sent    reportedUsage
	changed <-chan struct{}  // nil during a pause
	paused  <-chan time.Time // fires at the end of a pause
}

func newUsageSender(source UsageSource) *usageSender {
	u := &usageSender{source: source}
	u.resume()
	return u
}

// addNews adds the usage to a message if the leader does not have it yet, and reports whether it did.
func (u *usageSender) addNews(m *upMessage) bool {
	if u.source == nil {
		return false
	}

	causes, idle := u.source.Usage()
	if maps.Equal(causes, u.sent.causes) && maps.EqualFunc(idle, u.sent.idle, time.Time.Equal) {
		return false
	}

	u.sent = reportedUsage{causes: causes, idle: idle}
	m.Usage, m.Idle = &causes, idle
	return true
}

func (u *usageSender) pause() { u.changed, u.paused = nil, time.After(usagePause) }

func (u *usageSender) resume() {
	if u.source != nil {
		u.changed, u.paused = u.source.Changed(), nil
	}
}

// setUsage records the usage in a node's message, unless it is nil.
func (s *session) setUsage(reported *map[string]string, idle map[string]time.Time) {
	if reported == nil {
		return
	}

	view, usage := s.term.cfg.Store.View(), map[string]string{}
	for id, cause := range *reported {
		if view.Service(id) != nil {
			usage[id] = printable(reason.Clip(cause, maxCause))
		}
	}

	maps.DeleteFunc(idle, func(id string, _ time.Time) bool { return view.Service(id) == nil })

	s.mu.Lock()
	s.usage.causes, s.usage.idle = usage, idle
	s.mu.Unlock()
	wakeup.Send(s.term.usageChanged)
}

// setLoad records the load in a node's message, unless it is nil. A node can speak only of its own tasks, and no figure
// is above its memory.
func (s *session) setLoad(load *sleep.Load) {
	if load == nil || load.Total <= 0 { // the latter if it cannot read /proc
		return
	}

	load.Total = min(load.Total, maxMemory)
	bound := func(bytes int64) int64 { return min(max(bytes, 0), load.Total) }
	load.Available = bound(load.Available)

	view := s.term.cfg.Store.View()
	for id, used := range load.Tasks {
		if t := view.Task(id); t == nil || t.NodeID != s.node {
			delete(load.Tasks, id)
			continue
		}
		load.Tasks[id] = sleep.TaskLoad{Memory: bound(used.Memory), Peak: bound(used.Peak), Quiet: used.Quiet}
	}

	s.mu.Lock()
	s.usage.load = load
	s.mu.Unlock()
	wakeup.Send(s.term.usageChanged)
}

func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}

// UsageChanged returns a channel that gets a value when a node reports another usage. It is for one receiver.
func (d *Dispatcher) UsageChanged() <-chan struct{} { return d.usageChanged }

// Usage returns what the nodes have reported. A node wakes only the services that it routes to. It may keep others
// awake, because the task that has used them may just have left it.
func (d *Dispatcher) Usage() sleep.Usage {
	t, err := d.current()
	if err != nil {
		return sleep.Usage{}
	}

	t.lowWater.mu.Lock()
	u := sleep.Usage{Applied: t.lowWater.mark(), Causes: map[string]string{}} // first: the reports must not be older
	t.lowWater.mu.Unlock()

	t.mu.Lock()
	sessions := maps.Clone(t.sessions)
	t.mu.Unlock()
	isUnheard := func(n *state.Node) bool { return n.Answers() && sessions[n.ID] == nil }
	u.Complete = !slices.ContainsFunc(t.cfg.Store.View().Nodes(), isUnheard)

	u.Idle, u.Loads = map[string]time.Time{}, map[string]*sleep.Load{}
	hasClient := map[string]bool{}
	for node, s := range sessions {
		s.mu.Lock()
		usage := s.usage
		s.mu.Unlock()

		u.Loads[node] = usage.load
		for service, cause := range usage.causes {
			if cause != "" && !t.assigner.Lists(node, service) {
				cause = ""
			}
			u.Causes[service] = max(u.Causes[service], cause)

			if since, isIdle := usage.idle[service]; !isIdle {
				hasClient[service] = true
			} else if since.After(u.Idle[service]) {
				u.Idle[service] = since
			}
		}
	}

	maps.DeleteFunc(u.Idle, func(service string, _ time.Time) bool { return hasClient[service] })
	return u
}
