package facts

import (
	"sync"
	"time"
)

// EngineWatch tracks whether the node's container engine answers. An engine that restarts is away for seconds, and its
// tasks wait for it. If it is away for longer than patience, it is given up: the leader starts the tasks elsewhere.
type EngineWatch struct {
	patience time.Duration
	changed  func() // makes the node report its facts again

	mu    sync.Mutex
	err   string // why it does not answer; "" while it does
	since time.Time
	late  *time.Timer // calls changed when patience is over
}

// Answered records the result of a call to the engine; nil means that the engine answered.
func (w *EngineWatch) Answered(err error) {
	w.mu.Lock()
	was := w.err
	switch {
	case err == nil:
		w.err = ""
		if w.late != nil {
			w.late.Stop()
		}
	case was == "":
		w.err, w.since = err.Error(), time.Now()
		w.late = time.AfterFunc(w.patience, w.changed)
	}
	news := was != w.err
	w.mu.Unlock()
	if news {
		w.changed()
	}
}

// State returns why the engine does not answer, and whether it has been given up.
func (w *EngineWatch) State() (problem string, givenUp bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err, w.err != "" && time.Since(w.since) >= w.patience
}
