package lease

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

const second = Time(time.Second)

func TestUntil(t *testing.T) {
	both := map[string]Time{"a": 50 * second, "b": 40 * second}
	for name, c := range map[string]struct {
		lease   Lease
		keepers []string
		want    Time
	}{
		"no promise, just after the boot": {Lease{}, []string{"a"}, 0},
		"no keepers are no promise":       {Lease{Keepers: both}, nil, 0},
		"the leader alone":                {Lease{Leader: 20 * second}, []string{"a"}, 29 * second},
		"the oldest of the keepers":       {Lease{Leader: 20 * second, Keepers: both}, []string{"a", "b"}, 49 * second},
		"one keeper has not promised":     {Lease{Keepers: both}, []string{"a", "c"}, 0},
		"the leader is newer":             {Lease{Leader: 60 * second, Keepers: both}, []string{"a"}, 69 * second},
	} {
		if got := c.lease.Until(10*time.Second, c.keepers); got != c.want {
			t.Errorf("%s: until %v, want %v", name, time.Duration(got), time.Duration(c.want))
		}
	}
}

// stored is a volume set in the model's store, or a node's late copy of it.
type stored struct {
	terms        int
	wait         time.Duration
	keepers      []string
	fenceWait    time.Duration
	fenceKeepers []string
	change       int // 0: none
	to           string
}

// model is a holder, three keepers and the leader. Messages arrive late, in any order, or never.
type model struct {
	*rand.Rand
	// omit is a rule that is left out, to show that the model would notice.
	omit string

	now      Time
	history  []stored       // the last is the store
	seen     map[string]int // each node's place in the history
	promises map[string]*Promises
	lease    Lease
	underway []func()
	replaced bool
}

var modelKeepers = []string{"a", "b", "c"}

func (m *model) store() stored { return m.history[len(m.history)-1] }

func (m *model) view(node string) stored {
	if node == "leader" {
		return m.store()
	}
	return m.history[m.seen[node]]
}

func (m *model) send(f func()) { m.underway = append(m.underway, f) }

// holderClock is as slow as a clock may be.
func (m *model) holderClock() Time { return m.now * 9 / 10 }

func (m *model) serves() bool {
	v := m.view("holder")
	return m.holderClock() < m.lease.Until(v.wait, v.keepers)
}

func (m *model) restart(node string) {
	m.promises[node] = NewPromises(func() Time { return m.now })
	if m.omit == "a start counts as a promise" {
		m.promises[node].start = 0
	}
}

func (m *model) ask(node string) {
	asked := m.holderClock()
	m.send(func() {
		renewable := func(string, uint64) bool { return m.view(node).change == 0 }
		if m.promises[node].Give(Question{Epochs: map[string]uint64{"set": 1}}, renewable).Promised == nil {
			return
		}
		m.send(func() {
			if m.omit == "count from the question" {
				asked = m.holderClock()
			}
			if node == "leader" {
				m.lease.Leader = max(m.lease.Leader, asked)
			} else {
				m.lease.Keepers[node] = max(m.lease.Keepers[node], asked)
			}
		})
	})
}

func (m *model) changeTerms() {
	s := m.store()
	if s.change != 0 {
		return
	}
	s.terms++
	s.wait = time.Duration(5+m.IntN(3)*10) * time.Second
	s.keepers = slices.DeleteFunc(slices.Clone(modelKeepers), func(string) bool { return m.IntN(2) == 0 })
	s.fenceWait = max(s.fenceWait, s.wait)
	s.fenceKeepers = slices.DeleteFunc(slices.Clone(s.fenceKeepers), func(k string) bool {
		return !slices.Contains(s.keepers, k)
	})
	if m.omit == "terms count when they are obeyed" {
		s.fenceWait, s.fenceKeepers = s.wait, s.keepers
	}
	m.history = append(m.history, s)
}

func (m *model) reportTerms() {
	obeys := m.view("holder").terms
	m.send(func() {
		if s := m.store(); s.terms == obeys && s.change == 0 {
			s.fenceWait, s.fenceKeepers = s.wait, s.keepers
			m.history = append(m.history, s)
		}
	})
}

// decide begins or drops a failover, at any time: the safety does not depend on the leader's patience.
func (m *model) decide() {
	s := m.store()
	if s.change != 0 || len(s.fenceKeepers) == 0 {
		s.change, s.to = 0, ""
	} else {
		s.change, s.to = len(m.history), s.fenceKeepers[m.IntN(len(s.fenceKeepers))]
	}
	m.history = append(m.history, s)
}

func (m *model) takeOver(keeper string) {
	order := m.view(keeper)
	over := func(node string) bool {
		left, ok := m.promises[node].Left("set", func() (time.Duration, bool) {
			return order.fenceWait, m.view(node).change == order.change
		})
		return ok && left == 0
	}
	if order.to == keeper && (over(keeper) || m.omit == "the keeper waits") {
		m.send(func() {
			if over("leader") || m.omit == "the leader waits" {
				m.send(func() { m.replaced = m.replaced || m.store().change == order.change })
			}
		})
	}
}

func (m *model) step() {
	keeper := modelKeepers[m.IntN(3)]
	node := []string{"leader", keeper}[m.IntN(2)]
	switch n := m.IntN(100); {
	case n < 15:
		m.now += Time(m.Int64N(int64(6 * second)))
	case n < 30:
		m.ask(node)
	case n < 65 && len(m.underway) > 0:
		i := m.IntN(len(m.underway))
		f := m.underway[i]
		m.underway = slices.Delete(m.underway, i, i+1)
		f()
	case n < 65:
	case n < 75:
		who := []string{"holder", keeper, keeper}[m.IntN(3)]
		m.seen[who] += m.IntN(len(m.history) - m.seen[who])
	case n < 78:
		m.restart(node)
	case n < 81:
		m.reportTerms()
	case n < 95:
		m.takeOver(keeper)
	case m.replaced: // the store has left this epoch
	case n < 97:
		m.changeTerms()
	default:
		m.decide()
	}
}

// explore runs the model, and counts the failovers up to the first after which the old holder has served.
func explore(omit string) (failovers, twoWriters int) {
	for seed := range uint64(3000) {
		const wait = 15 * time.Second
		first := stored{wait: wait, keepers: modelKeepers[:1], fenceWait: wait, fenceKeepers: modelKeepers[:1]}
		m := &model{
			Rand: rand.New(rand.NewPCG(seed, 0)), omit: omit, now: 100 * second, history: []stored{first},
			seen: map[string]int{}, promises: map[string]*Promises{"leader": nil, "a": nil, "b": nil, "c": nil},
			lease: Lease{Keepers: map[string]Time{}},
		}
		for _, node := range slices.Sorted(maps.Keys(m.promises)) {
			m.restart(node)
		}
		for range 400 {
			m.step()
			if m.replaced && m.serves() {
				twoWriters++
				break
			}
		}
		if m.replaced {
			failovers++
		}
		if twoWriters > 0 {
			break
		}
	}
	return failovers, twoWriters
}

func TestNeverTwoWriters(t *testing.T) {
	if failovers, two := explore(""); two > 0 || failovers < 200 {
		t.Errorf("the old holder has served after %d of %d failovers", two, failovers)
	}
	for _, rule := range []string{
		"a start counts as a promise", "count from the question", "terms count when they are obeyed",
		"the keeper waits", "the leader waits",
	} {
		if _, two := explore(rule); two == 0 {
			t.Errorf("the model finds nothing wrong without the rule %q", rule)
		}
	}
}
