package server

import (
	"context"
	"net/http"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// maxFound limits a search to its newest lines. maxFoundText limits the length of each line, in bytes.
	maxFound     = 1000
	maxFoundText = 32 << 10
)

// found is the result of a search in the kept logs.
type found struct {
	Lines    []foundLine
	Warnings []string `json:",omitempty"`
	// More is set if earlier lines match, too.
	More  bool   `json:",omitempty"`
	Error string `json:",omitempty"`
}

type foundLine struct {
	Time          int64
	Service, Node string
	Slot, Deploy  int
	// Hook is the name of the hook that has written the line.
	Hook string `json:",omitempty"`
	// Text is the logged line. If Gap is set, it is the node's notice that lines are missing here.
	Text string
	Gap  bool `json:",omitempty"`
	// Request is set for a request of a site.
	Request *logs.Request `json:",omitempty"`
}

// search answers with the last lines that a query matches. Its parameters are those of agent/logs, and "stack".
func (s *Server) search(w http.ResponseWriter, r *http.Request) {
	q, err := logs.ParseQuery(r.URL.Query().Get("stack"), r.URL.Query())
	var result found
	if err == nil {
		result, err = searchLogs(r.Context(), ownClient(s.cfg.Commands, s.watcher.manager()), q)
	}
	if err != nil {
		result.Error = err.Error()
	}
	_ = newSender(w).send(result)
}

// searchLogs runs a query on a manager. After an error it still returns the lines received so far.
func searchLogs(ctx context.Context, manager api.Client, q logs.Query) (result found, err error) {
	q.Follow, q.Tail = false, new(maxFound+1)
	stream, err := manager.Logs(ctx, q.Stack, q.Values())
	if err != nil {
		return result, err
	}
	defer stream.Close()
	err = logs.Each(logs.NewDecoder(stream), func(l logs.Line) error {
		if l.Stream == logs.Warning {
			result.Warnings = append(result.Warnings, string(l.Text))
			return nil
		}
		if len(result.Lines) == maxFound {
			result.Lines, result.More = result.Lines[1:], true
		}
		result.Lines = append(result.Lines, newFoundLine(l))
		return nil
	})
	return result, err
}

func newFoundLine(l logs.Line) foundLine {
	line := foundLine{
		Time: millis(l.Time), Service: l.Source.Service, Node: l.Source.Node, Slot: l.Source.Slot,
		Hook: l.Source.Hook, Deploy: l.Source.Deploy, Gap: l.Stream == logs.Gap,
		Text: reason.Clip(string(logs.AppendPlain(nil, l.Text)), maxFoundText),
	}
	if l.Source.Kind == logs.Requests && !line.Gap {
		if request, err := logs.ParseRequest(l.Text); err == nil {
			line.Request = &request
		}
	}
	return line
}
