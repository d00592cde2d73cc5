package server

import (
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"
)

// maxOutcomes limits the ended actions that the page can still show.
const maxOutcomes = 20

// outcome is an action that runs or has ended. Every tab shows it, in any view, until a user dismisses it.
type outcome struct {
	ID, Title string
	// Ended is in milliseconds, and 0 while it runs.
	Ended int64  `json:",omitempty"`
	Error string `json:",omitempty"`
	// Notes are the notes and warnings that the command has printed.
	Notes []string `json:",omitempty"`
}

// outcomes is the table "outcomes".
type outcomes struct {
	mu      sync.Mutex
	count   int
	ended   []string // IDs, the oldest first
	rows    table
	changed chan struct{}
}

func newOutcomes() *outcomes { return &outcomes{rows: table{}, changed: make(chan struct{})} }

// begin adds a running action, and returns its ID and the function that ends it.
func (o *outcomes) begin(title string) (id string, end func(notes []string, err error)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count++
	row := outcome{ID: strconv.Itoa(o.count), Title: title}
	o.editLocked()[row.ID] = encode(row)

	return row.ID, func(notes []string, err error) {
		row.Ended, row.Notes = millis(time.Now()), notes
		if err != nil {
			row.Error = err.Error()
		}

		o.mu.Lock()
		defer o.mu.Unlock()
		rows := o.editLocked()
		rows[row.ID] = encode(row)
		o.ended = append(o.ended, row.ID)
		if len(o.ended) > maxOutcomes {
			delete(rows, o.ended[0])
			o.ended = slices.Delete(o.ended, 0, 1)
		}
	}
}

// dismiss removes an action. One that still runs returns when it ends.
func (o *outcomes) dismiss(id string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.editLocked(), id)
}

// editLocked returns the rows as a new table, which no page has seen yet.
func (o *outcomes) editLocked() table {
	o.rows = maps.Clone(o.rows)
	close(o.changed)
	o.changed = make(chan struct{})
	return o.rows
}

// latest returns the table, and a channel that is closed when it changes.
func (o *outcomes) latest() (snapshot, <-chan struct{}) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return snapshot{"outcomes": o.rows}, o.changed
}
