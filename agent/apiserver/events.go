package apiserver

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/swarmevents"
	"github.com/meshswarm/meshswarm/internal/dockertime"
	"github.com/meshswarm/meshswarm/state"
)

// getEvents merges the swarm's events, which managers have, with those of the node's engine. Events of sandboxes are
// left out, as in the list of containers.
func (s *Server) getEvents(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
	if err := httputils.ParseForm(r); err != nil {
		return err
	}
	since, until, err := eventTimes(r.Form, s.cfg.Now())
	if err != nil {
		return err
	}
	f, err := filters.FromJSON(r.Form.Get("filters"))
	if err != nil {
		return err
	}
	version, err := s.engine.negotiate(ctx, vars["version"])
	if err != nil {
		return err
	}
	s.eventBuffer.CatchUp(ctx)
	past, news, end := s.eventBuffer.Subscribe()
	defer end()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	resp, err := s.engine.do(ctx, http.MethodGet, "/v"+version+"/events", r.Form, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		copyResponse(w, resp)
		return nil
	}
	connections, err := s.containers.connectionEvents(ctx, version, r.Form, f, past)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	out := &eventWriter{w: w, rc: http.NewResponseController(w), failed: cancel}
	_ = out.rc.Flush()
	ours := func(e events.Message) {
		at := time.Unix(0, e.TimeNano)
		if swarmevents.Match(f, e) && (until.IsZero() || at.Before(until)) {
			text, err := json.Marshal(e)
			if err == nil {
				out.write(text)
			}
		}
	}
	if !since.IsZero() {
		for _, e := range past {
			if !time.Unix(0, e.TimeNano).Before(since) {
				ours(e)
			}
		}
	}
	// The engine ends the stream: it gets the same until.
	done := make(chan error, 1)
	go func() {
		var copying sync.WaitGroup
		copying.Go(func() { connections(ours) })
		err := out.copy(resp.Body, s.containers.showEvents(ctx, f))
		if until.IsZero() {
			cancel()
		}
		copying.Wait()
		done <- err
	}()
	for {
		select {
		case e, ok := <-news:
			if !ok { // the client is too slow
				cancel()
				<-done
				return nil
			}
			ours(e)
		case <-done:
			return nil
		}
	}
}

// eventTimes returns the parameters since and until. Each is zero if it is missing.
func eventTimes(form url.Values, now time.Time) (since, until time.Time, err error) {
	if since, err = dockertime.Parse(form.Get("since"), now); err != nil {
		return since, until, apierr.Invalid("%w", err)
	}
	if until, err = dockertime.Parse(form.Get("until"), now); err != nil {
		return since, until, apierr.Invalid("%w", err)
	}
	if !until.IsZero() && until.Before(since) {
		err = apierr.Invalid("`since` time (%s) cannot be after `until` time (%s)", form.Get("since"),
			form.Get("until"))
	}
	return since, until, err
}

// showEvents returns the function that turns an event of the engine into what a client with these filters gets.
func (s *containerServer) showEvents(ctx context.Context, f filters.Args) func(event []byte) []byte {
	hides := !includesSandboxes(f)
	return func(event []byte) []byte {
		if hides && s.ofSandbox(ctx, event) {
			return nil
		}
		return s.connections.showFirstIDs(event)
	}
}

// managerStore returns the swarm's store, or nil if the node is no manager.
func (s *Server) managerStore() *state.Store {
	if c, ok := s.cfg.Node.Cluster(); ok {
		return c.Store()
	}
	return nil
}

// eventWriter writes the swarm's and the engine's events to one response, without interleaving their bytes.
type eventWriter struct {
	mu     sync.Mutex
	w      io.Writer
	rc     *http.ResponseController
	failed func() // called when the client has left
}

func (e *eventWriter) write(event []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	_, err := e.w.Write(append(event, '\n'))
	if err == nil {
		err = e.rc.Flush()
	}
	if err != nil {
		e.failed()
	}
}

// copy writes the events of a stream as show returns them. It leaves out those for which that returns nil.
func (e *eventWriter) copy(r io.Reader, show func([]byte) []byte) error {
	for in := json.NewDecoder(r); ; {
		var event json.RawMessage
		if err := in.Decode(&event); err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return err
		}
		if shown := show(event); shown != nil {
			e.write(shown)
		}
	}
}
