package lease

import (
	"math"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Time is the time since the machine started, with the time in which it was suspended. It is the same in all of the
// machine's processes. Zero is never.
type Time time.Duration

// Forever is later than any other Time.
const Forever Time = math.MaxInt64

// Now reads the clock.
func Now() Time {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		panic("read CLOCK_BOOTTIME: " + err.Error()) // every kernel that Go supports has it
	}
	return Time(ts.Nano())
}

// Lease has the promises that a holder has got in one epoch, each as the time at which it asked.
type Lease struct {
	Epoch   uint64          `json:"Epoch"`
	Leader  Time            `json:"Leader,omitempty"`
	Keepers map[string]Time `json:"Keepers,omitempty"` // by node ID
}

// Until returns when the lease runs out under these terms; zero if there is none.
func (l Lease) Until(wait time.Duration, keepers []string) Time {
	asked := l.Leader
	if len(keepers) > 0 {
		all := Forever
		for _, k := range keepers {
			all = min(all, l.Keepers[k])
		}
		asked = max(asked, all)
	}
	if asked == 0 {
		return 0
	}
	return asked + Time(wait-wait/10)
}

// Promises records the promises that one leader has given in one term, or one keeper in one process. The methods are
// safe for concurrent use. They call their callback under a lock, so no promise slips in between the start of a
// failover and the reading of the last promise.
type Promises struct {
	now func() Time

	mu    sync.Mutex
	start Time
	last  map[string]Time // by the set's ID
}

// NewPromises returns promises that count as given just now, for all sets: a predecessor may have given them.
func NewPromises(now func() Time) *Promises {
	return &Promises{now: now, start: now(), last: map[string]Time{}}
}

// Give answers a question with promises for the sets that are renewable.
func (p *Promises) Give(q Question, renewable func(set string, epoch uint64) bool) (a Answer) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for set, epoch := range q.Epochs {
		if renewable(set, epoch) {
			p.last[set] = p.now()
			a.Promised = append(a.Promised, set)
		}
	}
	return a
}

// Left returns how long the last promise still binds. failover returns the set's wait, and whether a failover has been
// ordered, which makes Give refuse from now on. Left returns that flag, too.
func (p *Promises) Left(set string, failover func() (wait time.Duration, ok bool)) (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wait, ok := failover()
	return max(0, wait-time.Duration(p.now()-max(p.start, p.last[set]))), ok
}

// Question is what a node asks the leader or a keeper.
type Question struct {
	// Epochs has the sets for which a holder wants promises, by ID.
	Epochs map[string]uint64 `json:"Epochs,omitempty"`
	// Stopping is the holder's state.HolderStatus.Run while it shuts down cleanly. Finals then has the sets' final
	// snapshots. Only keepers get these.
	Stopping string            `json:"Stopping,omitempty"`
	Finals   map[string]string `json:"Finals,omitempty"`
	// Set and Change name a failover. Its target asks how long the leader's last promise binds.
	Set    string `json:"Set,omitempty"`
	Change string `json:"Change,omitempty"`
}

// Answer has the IDs of the sets with a new promise, or the time that the target of a failover has to wait.
type Answer struct {
	Promised []string      `json:"Promised,omitempty"`
	Left     time.Duration `json:"Left,omitempty"`
}
