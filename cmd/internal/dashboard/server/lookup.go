package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/state/reason"
)

// answer is a manager's answer in JSON, or why there is none.
type answer struct {
	Value json.RawMessage `json:",omitempty"`
	Error string          `json:",omitempty"`
	// failure is the unfiltered error, from which reduced makes Error.
	failure reason.Message
}

// ownClient returns a read-only client for a manager's routes below /meshswarm/.
func ownClient(commands Commands, manager *client.Client) api.Client {
	return api.Client{Node: manager, Send: func(r *http.Request) (*http.Response, error) {
		return commands.Get(r.Context(), manager, r.URL.RequestURI())
	}}
}

// reduced returns the parts of an answer that the allowlist lets the page see.
func (a answer) reduced(list allowlist.List) answer {
	if a.Value == nil {
		return answer{Error: reason.Shown(a.failure)}
	}
	value, err := list.Reduce(a.Value)
	if err != nil {
		return answer{Error: "the manager's answer is not JSON"}
	}
	return answer{Value: value}
}

// ask sends a request, and returns the manager's answer or error, unfiltered.
func ask(ctx context.Context, c api.Client, r api.Request) answer {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	value, err := api.Ask[json.RawMessage](ctx, c, r)
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		return answer{failure: cmp.Or(refusal.Marked, reason.Public(refusal.Status))}
	} else if err != nil {
		return answer{failure: reason.FromError(err)}
	}
	return answer{Value: value}
}

// lookups are the routes that the page may ask for, by its names for them.
var lookups = map[string]struct {
	route *api.Route
	list  allowlist.List
}{
	"explain":  {api.RouteExplain, allowlist.Explanation},
	"egress":   {api.RouteEgress, allowlist.Egress},
	"service":  {api.RouteServiceStats, allowlist.ServiceHistory},
	"node":     {api.RouteNodeStats, allowlist.NodeHistory},
	"volumes":  {api.RouteVolumes, allowlist.Volumes},
	"webhooks": {api.RouteWebhooks, allowlist.Webhook},
}

// lookup serves one of the lookups, or a stack's deploys. A manager's error is passed on inside the answer.
func (s *Server) lookup(w http.ResponseWriter, r *http.Request) {
	if r.PathValue("what") == "deploys" {
		_ = newSender(w).send(s.deploys(r.Context(), r.URL.Query().Get("id")).reduced(allowlist.DeployRow))
		return
	}
	what, known := lookups[r.PathValue("what")]
	id := r.URL.Query().Get("id")
	if !known || (strings.Contains(what.route.Path, "{id}") && !isID(id)) {
		http.Error(w, "there is no such thing to look up", http.StatusNotFound)
		return
	}
	own := ownClient(s.cfg.Commands, s.watcher.manager())
	request := what.route.For(id)
	if what.route == api.RouteVolumes {
		request = what.route.Request("size", "1")
	}
	whole := ask(r.Context(), own, request)
	_ = newSender(w).send(whole.reduced(what.list))
}

// deploys returns the rows of `stack history`.
func (s *Server) deploys(ctx context.Context, stack string) answer {
	var rows bytes.Buffer
	args := []string{"stack", "history", "--format=json", "--with-reasons", "--", stack}
	ctx, marks := api.CollectErrors(ctx)
	streams := Streams{In: http.NoBody, Out: &rows, Err: io.Discard}
	if err := s.cfg.Commands.Run(ctx, s.watcher.manager(), args, streams); err != nil {
		return answer{failure: marks.Message(err)}
	}
	return answer{Value: json.RawMessage("[" + strings.ReplaceAll(strings.TrimSpace(rows.String()), "\n", ",") + "]")}
}

// isID reports whether a text can be the ID of an object, and so is safe in a path.
func isID(text string) bool {
	return text != "" && len(text) <= 64 && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789") == ""
}
