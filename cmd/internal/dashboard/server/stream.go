package server

import (
	"bytes"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

// hiddenInPage replaces reason.Hidden, because the page hides details from admins, too.
const hiddenInPage = "(admins get details on the command line)"

// sender writes the messages of a response, each a line of JSON. The page reads them with fetch, because an EventSource
// cannot send the session's key in a header.
type sender struct {
	mu sync.Mutex
	w  http.ResponseWriter
}

func newSender(w http.ResponseWriter) *sender {
	if w.Header().Get("Content-Type") == "" {
		w.Header().Set("Content-Type", "application/x-ndjson")
	}
	return &sender{w: w}
}

func (s *sender) send(message any) error {
	line, err := json.Marshal(message)
	if err != nil {
		return err
	}
	line = bytes.ReplaceAll(line, []byte(reason.Hidden), []byte(hiddenInPage))
	return s.write(append(line, '\n'))
}

func (s *sender) write(data []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	control := http.NewResponseController(s.w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	if _, err := s.w.Write(data); err != nil {
		return err
	}
	return control.Flush()
}

// stream sends all tables, and from then on what changes.
func (s *Server) stream(w http.ResponseWriter, r *http.Request) {
	defer s.watcher.subscribe()()
	out := newSender(w)
	var sent snapshot
	for {
		now, changed := s.watcher.latest()
		actions, acted := s.outcomes.latest()
		now = now.with(actions)
		if delta := now.since(sent); len(delta) > 0 && out.send(delta) != nil {
			return
		}
		sent = now
		select {
		case <-changed:
		case <-acted:
		case <-r.Context().Done():
			return
		}
	}
}
