package dispatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// termWith returns the term of the leader "self" with n other nodes. The deadline of silent ones has passed; the others
// have just sent something.
func termWith(n, silent int) (*term, *clock) {
	clk := newClock()
	m := newTerm(&Dispatcher{cfg: Config{NodeID: "self", Clock: clk, Period: DefaultPeriod, Timeout: DefaultTimeout}})
	for i := range n {
		at := clk.Now()
		if i < silent {
			at = at.Add(-DefaultTimeout)
		}
		m.hear(fmt.Sprint("n", i), at)
	}
	m.hear("self", clk.Now())
	return m, clk
}

func (t *term) hear(node string, at time.Time) {
	t.deadlines[node], t.lastContact[node] = at.Add(DefaultTimeout), contact{at: at}
}

// untilDown lets the leader run and hear some nodes. It returns when others count as down, and how many.
func untilDown(m *term, clk *clock, heard ...string) (after time.Duration, down int) {
	for start := clk.Now(); clk.Now().Sub(start) < time.Minute; clk.step(tick) {
		if down := len(m.removeSilent()); down > 0 {
			return clk.Now().Sub(start), down
		}
		for _, id := range append(heard, "self") {
			m.hear(id, clk.Now())
		}
	}
	return time.Minute, 0
}

func TestLeaderDoubtsItself(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes, silent, closed int
		addrLost              bool
		lossEvery             time.Duration // to the nodes that are heard
		want                  time.Duration
	}{
		"the only other node":             {nodes: 1, silent: 1},
		"two of three":                    {nodes: 3, silent: 2},
		"all others":                      {nodes: 2, silent: 2, want: maxDeafness},
		"all others, and one has closed":  {nodes: 2, silent: 2, closed: 1},
		"one, and the other loses much":   {nodes: 2, silent: 1, lossEvery: time.Second, want: maxDeafness},
		"one, and the other loses little": {nodes: 2, silent: 1, lossEvery: time.Minute},
		"a quarter of many":               {nodes: 100, silent: 25},
		"more than that":                  {nodes: 100, silent: 26, want: 2 * DefaultTimeout},
		"without its address":             {nodes: 1, silent: 1, addrLost: true, want: maxDeafness},
	} {
		m, clk := termWith(c.nodes, c.silent)
		m.cfg.AddrLost = func() bool { return c.addrLost }
		if begin := clk.Now(); c.lossEvery > 0 {
			m.cfg.Retransmitted = func(string, string) uint32 {
				return uint32((clk.Now().Sub(begin) + time.Minute) / c.lossEvery)
			}
		}
		var heard []string
		for i := range c.nodes {
			if id := fmt.Sprint("n", i); i >= c.silent {
				heard = append(heard, id)
			} else if i < c.closed {
				m.lastContact[id] = contact{at: m.lastContact[id].at, closed: true}
			}
		}
		if after, down := untilDown(m, clk, heard...); after != c.want || down != c.silent {
			t.Errorf("%s: %d down after %s, want %d after %s", name, down, after, c.silent, c.want)
		}
	}
}

// When the leader's network is back, one node is always the first to reach it.
func TestOthersMayReconnectLater(t *testing.T) {
	t.Parallel()
	m, clk := termWith(2, 2)
	m.removeSilent()
	if after, down := untilDown(m, clk, "n0"); after != MaxSilence || down != 1 {
		t.Errorf("%d down after %s", down, after)
	}
}

// The first thing that a leader does after a pause is to check the deadlines.
func TestPauseOfLeader(t *testing.T) {
	t.Parallel()
	for pause, want := range map[time.Duration]time.Duration{
		0:               DefaultTimeout - tick,
		time.Second:     DefaultTimeout - tick,
		5 * time.Second: gracePeriods * DefaultPeriod,
		time.Hour:       gracePeriods * DefaultPeriod,
	} {
		m, clk := termWith(1, 0)
		m.hearing.checked = clk.Now()
		clk.step(tick + pause)
		if after, down := untilDown(m, clk); after != want || down != 1 {
			t.Errorf("pause of %s: %d down %s later, want 1 after %s", pause, down, after, want)
		}
	}
}

// A leader checks seldom while heartbeats arrive, and often as soon as one is overdue. That hides no long pause.
func TestCalmLeader(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		m, _ := termWith(0, 0)
		m.cfg.Clock, m.hearing.checked = systemClock{}, time.Now()
		check := func() {
			<-time.After(time.Until(m.nextDeadline()))
			m.removeSilent()
		}
		began := time.Now()
		for range 10 {
			m.hear("self", time.Now())
			check()
		}
		if took := time.Since(began); took < 9*calmTick {
			t.Errorf("ten checks took %s while all nodes were heard", took)
		}
		check()
		if m.hearing.pause != tick {
			t.Errorf("the next check is %s after a missing heartbeat", m.hearing.pause)
		}
		for range 2 {
			m.hear("self", time.Now())
			check()
		}
		<-time.After(DefaultTimeout - DefaultPeriod + 2*tick)
		m.removeSilent()
		if left := time.Until(m.deadlines["self"]); left != gracePeriods*DefaultPeriod {
			t.Errorf("after a pause in which nodes give up their sessions, they have %s", left)
		}
	})
}

// Nodes that are killed close their connections, which shows that the leader's network works.
func TestClosedSessionsAreNoDoubt(t *testing.T) {
	t.Parallel()
	f := newSwarm(t)
	clk := newClock()
	m := f.startManager("m1", func(c *Config) { c.Clock = clk }).lead()
	for _, id := range []string{"n1", "n2"} {
		f.addNode(id, swarm.NodeRoleWorker)
		m.raw(id).Close()
		polltest.Until(t, "the end of the session", func() bool { return !m.dispatcher.HasSession(id) })
	}
	clk.step(DefaultTimeout)
	f.becomes("n1", swarm.NodeStateDown)
	f.becomes("n2", swarm.NodeStateDown)
}

func TestStarvedLeaderWaits(t *testing.T) {
	for name, c := range map[string]struct {
		gone    int
		starved bool
		want    time.Duration
	}{
		"a healthy leader": {gone: 2},
		"a single node":    {gone: 1, starved: true},
		"several nodes":    {gone: 2, starved: true, want: maxStarvation + MaxSilence - DefaultTimeout - tick},
	} {
		bubbletest.Test(t, func(t *testing.T) {
			m, _ := termWith(c.gone, c.gone)
			m.cfg.Clock, m.hearing.lag = systemClock{}, new(lag.Meter)
			for id, last := range m.lastContact {
				m.lastContact[id] = contact{at: last.at, closed: true}
			}
			began := time.Now()
			for ; time.Since(began) < time.Hour; <-time.After(tick) {
				if c.starved {
					m.hearing.lag.Lose(began.Add(-time.Minute))
				}
				m.hear("self", time.Now())
				if len(m.removeSilent()) > 0 {
					break
				}
			}
			if after := time.Since(began); after != c.want {
				t.Errorf("%s: down after %s, want %s", name, after, c.want)
			}
		})
	}
}
