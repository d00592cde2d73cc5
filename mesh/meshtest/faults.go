package meshtest

import (
	"math/rand/v2"
	"time"
)

// Faults gives the share of datagrams, between 0 and 1, that suffers each fault. A datagram suffers at most one.
type Faults struct {
	// Seed selects the datagrams. With the same seed, the same positions in the order of sending are affected.
	Seed                     uint64
	Drop, Duplicate, Corrupt float64
	// Reorder is the share that arrives up to 5 ms late, so that others overtake them.
	Reorder float64
}

// Faults sets the faults from now on; the zero value ends them.
func (n *Network) Faults(f Faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.injector = nil
	if f != (Faults{}) {
		n.injector = &injector{Faults: f, rand: rand.New(rand.NewPCG(f.Seed, f.Seed))}
	}
}

// fate is what becomes of a datagram.
type fate string

const (
	arrives fate = ""
	lost    fate = "lost"
	twice   fate = "twice"
	damaged fate = "damaged"
	late    fate = "late"
)

// injector chooses the faults. The network's lock guards it.
type injector struct {
	Faults
	rand *rand.Rand
}

func (i *injector) next() fate {
	x := i.rand.Float64()
	for _, f := range []struct {
		share float64
		fate  fate
	}{{i.Drop, lost}, {i.Duplicate, twice}, {i.Corrupt, damaged}, {i.Reorder, late}} {
		if x < f.share {
			return f.fate
		}
		x -= f.share
	}
	return arrives
}

// damage changes one bit.
func (i *injector) damage(b []byte) {
	if len(b) > 0 {
		b[i.rand.IntN(len(b))] ^= 1 << i.rand.IntN(8)
	}
}

func (i *injector) randomDelay() time.Duration {
	return time.Duration(1 + i.rand.Int64N(int64(5*time.Millisecond)))
}
