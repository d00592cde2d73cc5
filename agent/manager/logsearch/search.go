// Package logsearch is a manager's part of a search in the logs: it asks all nodes, and merges their answers by time.
// The nodes select and filter the lines. A search has goroutines for each node and for its heartbeat, and Run waits
// for them.
package logsearch

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/agent/manager/control"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state"
)

const (
	// lookEvery is how often a search looks for changes of the nodes and services.
	lookEvery = 500 * time.Millisecond
	// maxNamed limits the nodes that a warning names.
	maxNamed = 3
)

// Search is one request.
type Search struct {
	Query logs.Query
	// View returns the present state of the swarm.
	View func() state.View
	// Confirm returns an error unless View has all that the leader has committed.
	Confirm func(context.Context) error
	// Ask returns a node's answer to a query. Reading it fails when ctx has ended.
	Ask func(ctx context.Context, n *state.Node, q logs.Query) (io.ReadCloser, error)
}

func isDown(n *state.Node) bool { return n == nil || n.Status.State == swarm.NodeStateDown }

// Run writes the matching lines to out, between heartbeats. A node that does not answer causes a warning, not an error.
func (s *Search) Run(ctx context.Context, out *logs.Writer) error {
	if err := out.WriteHeartbeat(); err != nil {
		return err
	}
	searching, stop := context.WithCancel(ctx)
	var beating sync.WaitGroup
	beating.Go(func() {
		for ctxtime.Sleep(searching, logs.Heartbeat) == nil {
			if out.WriteHeartbeat() != nil { // the client has left
				stop()
			}
		}
	})
	follows := s.Query.Follow
	err := s.run(searching, out)
	isComplete := err == nil && searching.Err() == nil
	stop()
	beating.Wait()
	if isComplete && follows {
		return out.WriteDone()
	}
	return err
}

func (s *Search) run(ctx context.Context, out *logs.Writer) error {
	began := time.Now()
	if !s.Query.Until.IsZero() && s.Query.Until.Before(began) {
		s.Query.Follow = false
	}
	if s.Query.Deploy != 0 {
		s.Query.StackID = s.latestStackID(ctx)
	}
	v := s.View()
	answers, lines := s.askAll(ctx, v, s.Query)
	defer closeAll(answers)
	if err := logs.Each(lines, out.Write); err != nil || ctx.Err() != nil {
		return err
	}
	if err := out.WriteExisting(s.missing(v, answers)); err != nil || !s.Query.Follow {
		return err
	}
	return (&follower{Search: s, out: out, answers: answers, began: began}).run(ctx)
}

// askAll returns the answers by node, and their merged existing lines. The caller closes the answers.
func (s *Search) askAll(ctx context.Context, v state.View, q logs.Query) (map[string]*answer, logs.Reader) {
	began := time.Now()
	answers := map[string]*answer{}
	var parts []logs.Part
	var asking sync.WaitGroup
	for _, n := range v.Nodes() {
		if !isDown(n) {
			a := newAnswer(n, q, began)
			answers[n.ID], parts = a, append(parts, logs.Part{Lines: logs.ReaderFunc(a.nextExisting)})
			asking.Go(func() { s.open(ctx, a, q) })
		}
	}
	asking.Wait()
	return answers, logs.Last(logs.Merge(parts), q.Tail)
}

func closeAll(answers map[string]*answer) {
	for _, a := range answers {
		a.close()
	}
}

// latestStackID returns the ID of the stack whose deploys the query's number counts, because a new stack with the name
// of a removed one counts from 1 again. That is the present stack, or else the removed one that has written last. It
// returns nil for a query that is not about one stack.
func (s *Search) latestStackID(ctx context.Context) *string {
	v := s.View()
	isAboutOneStack := s.Query.Stack != "" || s.Query.Service != ""
	if !isAboutOneStack || s.Query.Task != "" {
		return nil
	}
	if id, exists := v.StackID(s.Query.Stack); exists {
		return &id
	}
	answers, last := s.askAll(ctx, v, logs.Query{Stack: s.Query.Stack, Service: s.Query.Service, Tail: new(1)})
	defer closeAll(answers)
	var id *string
	_ = logs.Each(last, func(l logs.Line) error { // a node that fails is left out
		if l.Source != nil {
			id = &l.Source.StackID
		}
		return nil
	})
	return id
}

// missing returns the one warning about the nodes whose lines are missing, or nothing.
func (s *Search) missing(v state.View, answers map[string]*answer) logs.Reader {
	var reasons []string
	for _, n := range v.Nodes() {
		switch a := answers[n.ID]; {
		case isDown(n):
			reasons = append(reasons, n.Name()+" is down")
		case a != nil && a.failed:
			reasons = append(reasons, n.Name()+" does not answer")
		}
	}
	slices.Sort(reasons)
	if more := len(reasons) - maxNamed; more > 0 {
		reasons = append(reasons[:maxNamed], fmt.Sprintf("and %d more", more))
	}
	if s.lacksRemovedNode(v) {
		reasons = append(reasons, "a node was removed")
	}
	if len(reasons) == 0 {
		return logs.Slice()
	}
	return logs.Slice(logs.Warn("some logs may be missing: " + strings.Join(reasons, ", ")))
}

// lacksRemovedNode reports whether the searched services had a task on a node that has been removed. The store has
// forgotten the tasks of most earlier deploys, so a task of any deploy counts.
func (s *Search) lacksRemovedNode(v state.View) bool {
	q := s.Query
	q.Deploy, q.StackID = 0, nil
	return slices.ContainsFunc(control.SearchedTasks(v, q), func(t *state.Task) bool {
		return q.Overlaps(t.CreatedAt, t.UpdatedAt) && v.Node(t.NodeID) == nil
	})
}

// answer is the stream of one node.
type answer struct {
	node *state.Node
	// lines and stop are nil while no stream is open.
	lines logs.Reader
	stop  func()
	// failed is set once a stream has failed.
	failed bool
	// sent is how far the node's lines have been passed on. It is nil unless the search follows.
	sent *logs.Cursor
}

func newAnswer(n *state.Node, q logs.Query, began time.Time) *answer {
	a := &answer{node: n}
	if !q.Follow {
		return a
	}
	since := q.OnNode(n.ID).Since
	if q.Tail != nil && began.After(since) { // earlier lines have had their chance to be in the tail
		since = began
	}
	a.sent = logs.NewCursor(q, since)
	return a
}

// open asks a node. The stream breaks off if the node goes down, because nothing else would end it then.
func (s *Search) open(ctx context.Context, a *answer, q logs.Query) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for ctxtime.Sleep(ctx, lookEvery) == nil {
			if isDown(s.View().Node(a.node.ID)) {
				cancel()
			}
		}
	})
	body, err := s.Ask(ctx, a.node, q.OnNode(a.node.ID))
	if err != nil {
		cancel()
		watching.Wait()
		a.failed = true
		return
	}
	watching.Go(func() {
		<-ctx.Done()
		_ = body.Close()
	})
	a.stop = func() {
		cancel()
		watching.Wait()
	}
	decoder := logs.NewDecoder(body)
	decoder.Complete = func(source *logs.Source) { source.Node, source.NodeID = a.node.Name(), a.node.ID }
	a.lines = decoder
}

func (a *answer) close() {
	if a.stop != nil {
		a.stop()
	}
	a.lines, a.stop = nil, nil
}

// next returns the node's next line. After any error but io.EOF, the stream is closed.
func (a *answer) next() (logs.Line, error) {
	if a.lines == nil {
		return logs.Line{}, io.ErrClosedPipe
	}
	l, err := a.lines.Next()
	if err != nil && err != io.EOF {
		a.close()
		a.failed = true
	}
	if l.Stream == logs.Warning {
		l = logs.Warn(a.node.Name() + ": " + string(l.Text))
	}
	return l, err
}

// nextExisting is next for the merge, which goes on without a node that fails.
func (a *answer) nextExisting() (logs.Line, error) {
	l, err := a.next()
	if err != nil {
		return l, io.EOF
	}
	if a.sent != nil {
		a.sent.Note(l)
	}
	return l, nil
}
