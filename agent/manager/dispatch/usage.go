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
// changes, which is at the first client and after the idle time. A change goes with the next Applied at the latest. So
// when the low-water mark has reached the index at which a stack was closed, the leader knows of every client that has
// come before.

const (
	// usagePause is the least time between two messages that only have a node's usage.
	usagePause = 20 * time.Millisecond
	// maxCause limits the text that says who has used a service, in bytes.
	maxCause = 200
)

// UsageSource has the services that are in use on a node. gate.Set implements it.
type UsageSource interface {
	// Usage returns a new map from the IDs of those services to the causes, as in sleep.Usage.
	Usage() map[string]string
	Changed() <-chan struct{}
}

// usageSender decides when a session sends the node's usage. The session's sender waits for changed and paused.
type usageSender struct {
	source  UsageSource // may be nil
	sent    map[string]string
	changed <-chan struct{}  // nil during a pause
	paused  <-chan time.Time // fires at the end of a pause
}

func newUsageSender(source UsageSource) *usageSender {
	u := &usageSender{source: source}
	u.resume()
	return u
}

// news returns the usage if the leader does not have it yet, and otherwise nil.
func (u *usageSender) news() *map[string]string {
	if u.source == nil {
		return nil
	}

	usage := u.source.Usage()
	if maps.Equal(usage, u.sent) {
		return nil
	}
	u.sent = usage
	return &usage
}

func (u *usageSender) pause() { u.changed, u.paused = nil, time.After(usagePause) }

func (u *usageSender) resume() {
	if u.source != nil {
		u.changed, u.paused = u.source.Changed(), nil
	}
}

// setUsage records the usage in a node's message, unless it is nil.
func (s *session) setUsage(reported *map[string]string) {
	if reported == nil {
		return
	}

	view, usage := s.term.cfg.Store.View(), map[string]string{}
	for id, cause := range *reported {
		if view.Service(id) != nil {
			usage[id] = printable(reason.Clip(cause, maxCause))
		}
	}

	s.mu.Lock()
	s.usage = usage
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

	for node, s := range sessions {
		s.mu.Lock()
		usage := s.usage
		s.mu.Unlock()

		for service, cause := range usage {
			if cause != "" && !t.assigner.Lists(node, service) {
				cause = ""
			}
			u.Causes[service] = max(u.Causes[service], cause)
		}
	}
	return u
}
