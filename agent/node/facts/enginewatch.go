package facts

import (
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/internal/lag"
)

// EngineWatch tracks whether the node's container engine answers. An engine that restarts is away for seconds, and its
// tasks wait for it. If it is away for longer than patience, it is given up: the leader starts the tasks elsewhere.
// Time in which the node itself got no processor does not count.
type EngineWatch struct {
	patience time.Duration
	lag      *lag.Meter
	changed  func() // makes the node report its facts again

	mu          sync.Mutex
	err         string // why it does not answer; "" while it does
	outage      int    // counts the times that it has gone away
	givenUp     bool
	stopWaiting func()
}

// Answered records the result of a call to the engine; nil means that the engine answered.
func (w *EngineWatch) Answered(err error) {
	w.mu.Lock()
	was := w.err
	switch {
	case err == nil:
		w.err, w.givenUp = "", false
		if w.stopWaiting != nil {
			w.stopWaiting()
		}
	case was == "":
		w.err = err.Error()
		w.outage++
		outage := w.outage
		w.stopWaiting = w.lag.AfterFunc(w.patience, func() { w.giveUp(outage) })
	}
	news := was != w.err
	w.mu.Unlock()
	if news {
		w.changed()
	}
}

// giveUp gives up the engine, unless it has just come back from that outage.
func (w *EngineWatch) giveUp(outage int) {
	w.mu.Lock()
	if w.outage == outage && w.err != "" {
		w.givenUp = true
	}
	w.mu.Unlock()
	w.changed()
}

// State returns why the engine does not answer, and whether it has been given up.
func (w *EngineWatch) State() (problem string, givenUp bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err, w.givenUp
}
