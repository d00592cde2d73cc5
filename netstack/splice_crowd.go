package netstack

import (
	"sync"
	"sync/atomic"

	"github.com/meshswarm/meshswarm/internal/budget"
)

const (
	// goroutineCost is the stack of a goroutine that has been through gVisor, in bytes.
	goroutineCost = 32 << 10
	// lingerShare: goroutines that wait for more data take as much memory as one part in so many of the budget.
	lingerShare = 4
	// crowdTurns is how many directions beyond those get a goroutine at once.
	crowdTurns = 64
)

// spliceCrowd bounds the goroutines when thousands of idle connections wake up together. Directions beyond the limit
// wait for a turn, and end their goroutines as soon as they have no more data. Safe for concurrent use.
type spliceCrowd struct {
	limit     int64
	lingering atomic.Int64

	mu    sync.Mutex
	turns int // in use
	// waiting has the directions of each service in order. The services take turns, so that one delays no other.
	waiting  map[string][]*crowdPlace
	services []string
}

func newSpliceCrowd(b *budget.Account) *spliceCrowd {
	return &spliceCrowd{limit: b.Size() / lingerShare / goroutineCost, waiting: map[string][]*crowdPlace{}}
}

// crowdPlace is one direction's place in the crowd. One goroutine at a time uses it.
type crowdPlace struct {
	crowd            *spliceCrowd
	service          string
	run              func()
	lingers, hasTurn bool
}

// wake starts the direction's goroutine, at once or in its turn. It does not wait.
func (p *crowdPlace) wake() {
	if p.linger() {
		go p.run()
		return
	}
	c := p.crowd
	c.mu.Lock()
	defer c.mu.Unlock()
	p.hasTurn = true
	if c.turns < crowdTurns {
		c.turns++
		go p.run()
		return
	}
	if len(c.waiting[p.service]) == 0 {
		c.services = append(c.services, p.service)
	}
	c.waiting[p.service] = append(c.waiting[p.service], p)
}

// endTurn passes the turn on, if the direction has one. It must be called before anything waits for a peer.
func (p *crowdPlace) endTurn() {
	if !p.hasTurn {
		return
	}
	p.hasTurn = false
	c := p.crowd
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.services) == 0 {
		c.turns--
		return
	}
	service := c.services[0]
	queue := c.waiting[service]
	c.services = c.services[1:]
	go queue[0].run()
	if len(queue) == 1 {
		delete(c.waiting, service)
		return
	}
	c.waiting[service] = queue[1:]
	c.services = append(c.services, service)
}

// linger reports whether the direction may keep its goroutine while it waits for data, until leave.
func (p *crowdPlace) linger() bool {
	if !p.lingers && p.crowd.lingering.Load() < p.crowd.limit {
		p.crowd.lingering.Add(1)
		p.lingers = true
	}
	return p.lingers
}

// leave is called when the direction's goroutine ends.
func (p *crowdPlace) leave() {
	p.endTurn()
	if p.lingers {
		p.crowd.lingering.Add(-1)
	}
	p.lingers = false
}
