package logview

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/internal/durable"
)

// maxNodeTimes limits the length of a request. Any further nodes send more lines again, which are skipped here.
const maxNodeTimes = 200

// place is how far an answer has been printed. It is also the content of a cursor file.
type place struct {
	// Search identifies the query, without its times.
	Search string `json:"Search"`
	// Since is where the lines of a node without a cursor begin.
	Since time.Time `json:"Since"`
	// Nodes are by ID.
	Nodes map[string]*logs.Cursor `json:"Nodes"`
}

func newPlace(q logs.Query, since time.Time) *place {
	return &place{Search: searchOf(q), Since: since, Nodes: map[string]*logs.Cursor{}}
}

func searchOf(q logs.Query) string {
	q.Since, q.Until, q.Tail, q.Follow = time.Time{}, time.Time{}, nil, false
	values := q.Values()
	values.Set("stack", q.Stack)
	return values.Encode()
}

// loadPlace reads a cursor file. It returns nil if there is none yet.
func loadPlace(path string, q logs.Query) (*place, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the cursor file: %w", err)
	}
	p := new(place)
	if json.Unmarshal(text, p) != nil || !p.isWhole() {
		return nil, fmt.Errorf("%s is not a cursor file: name a file that does not exist yet", path)
	}
	if p.Search != searchOf(q) {
		return nil, fmt.Errorf("%s is the cursor file of another search: remove it, or name another file", path)
	}
	return p, nil
}

func (p *place) isWhole() bool {
	for _, cursor := range p.Nodes {
		if cursor == nil {
			return false
		}
		for _, position := range cursor.Sources {
			if position == nil {
				return false
			}
		}
	}
	return p.Nodes != nil
}

func (p *place) save(path string) error {
	if err := durable.WriteJSON(path, p); err != nil {
		return fmt.Errorf("write the cursor file: %w", err)
	}
	return nil
}

// note records that a line of the answer to q has been printed.
func (p *place) note(q logs.Query, l logs.Line) {
	node := l.Source.NodeID
	if p.Nodes[node] == nil {
		p.Nodes[node] = logs.NewCursor(q, p.Since)
	}
	p.Nodes[node].Note(l)
}

// resume returns the query for the lines after the place, and a function that reports which lines of its answer have
// been printed already.
func (p *place) resume(q logs.Query) (logs.Query, func(logs.Line) bool) {
	later := logs.NodeTimes{}
	q.Tail, q.Since, q.NodeSince = nil, p.Since, later
	skippers := map[string]func(logs.Line) bool{}
	for node, cursor := range p.Nodes {
		skippers[node] = cursor.Skipper()
		if cursor.Since.After(p.Since) && len(later) < maxNodeTimes {
			later[node] = cursor.Since
		}
	}
	return q, func(l logs.Line) bool {
		skip := skippers[l.Source.NodeID]
		return skip != nil && skip(l)
	}
}
