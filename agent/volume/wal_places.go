package volume

import (
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/wakeup"
)

// walPlace is what the jobs that send snapshots and WAL to one place tell each other.
type walPlace struct {
	// start is where the WAL begins for the last snapshot that the place has got.
	start *snapshot.WALStart
	// unsent is the first chunk that the place lacks of the run that it follows.
	unsent snapshot.WALStart
	// stalled is set while the place cannot continue its run without a later snapshot. stalls then gets a signal.
	stalled bool
	stalls  chan struct{}
	// reviews counts how often the place may have missed some WAL.
	reviews int
}

// changePlace edits what is known of a place, and returns the result. It wakes nobody.
func (w *walState) changePlace(name string, change func(*walPlace)) walPlace {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := w.places[name]
	if p.stalls == nil {
		p.stalls = make(chan struct{}, 1)
	}
	change(&p)
	w.places[name] = p
	return p
}

func (w *walState) place(name string) walPlace { return w.changePlace(name, func(*walPlace) {}) }

// noteSnapshot records the last snapshot that a place has got. With a zero header, it has none.
func (w *walState) noteSnapshot(place string, h snapshot.Header) {
	w.changePlace(place, func(p *walPlace) { p.start, p.stalled = h.WAL, false })
	w.update(func() {})
}

// askReview makes the place's walSender look for WAL that the place has missed.
func (w *walState) askReview(place string) {
	w.changePlace(place, func(p *walPlace) { p.reviews++ })
	w.update(func() {})
}

// noteStall asks for the newest snapshot for a place.
func (w *walState) noteStall(place string) {
	w.changePlace(place, func(p *walPlace) {
		if !p.stalled {
			wakeup.Send(p.stalls)
		}
		p.stalled = true
	})
}

// unsent returns where the places' WAL continues.
func (w *walState) unsent() (starts []snapshot.WALStart) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.places {
		if p.unsent.Run != "" {
			starts = append(starts, p.unsent)
		}
	}
	return starts
}
