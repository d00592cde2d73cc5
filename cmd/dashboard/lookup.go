package dashboard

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

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// answer is a manager's answer in JSON, or why there is none.
type answer struct {
	Value json.RawMessage `json:",omitempty"`
	Error string          `json:",omitempty"`
	// Missing is set if the manager has no such route or object.
	Missing bool `json:",omitempty"`
}

// ownClient returns the client of a manager's own API, which only reads.
func ownClient(commands Commands, manager *client.Client) ownapi.Client {
	return ownapi.Client{Node: manager, Send: func(r *http.Request) (*http.Response, error) {
		return commands.Get(r.Context(), manager, r.URL.RequestURI())
	}}
}

// ask returns an answer as it was sent, for the page.
func ask(ctx context.Context, c ownapi.Client, path string) answer {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	value, err := ownapi.Get[json.RawMessage](ctx, c, path)
	if refusal, ok := errors.AsType[*ownapi.Error](err); ok {
		return answer{
			Error:   cmp.Or(refusal.Message, refusal.Status),
			Missing: refusal.Code == http.StatusNotFound || refusal.Code == http.StatusNotImplemented,
		}
	} else if err != nil {
		return answer{Error: err.Error()}
	}
	return answer{Value: value}
}

// lookup answers with what a manager says about one thing. A manager's refusal is an answer, too.
func (s *Server) lookup(w http.ResponseWriter, r *http.Request) {
	if r.PathValue("what") == "deploys" {
		_ = newSender(w).send(s.deploys(r.Context(), r.URL.Query().Get("id")))
		return
	}
	path := map[string]string{
		"explain":  ownapi.PathExplain,
		"service":  ownapi.PathServiceStats,
		"node":     ownapi.PathNodeStats,
		"volumes":  ownapi.PathVolumes,
		"webhooks": ownapi.PathWebhooks,
	}[r.PathValue("what")]
	id := r.URL.Query().Get("id")
	if path == "" || strings.Contains(path, "{id}") && !isID(id) {
		http.Error(w, "there is no such thing to look up", http.StatusNotFound)
		return
	}
	_ = newSender(w).send(ask(r.Context(), ownClient(s.cfg.Commands, s.watcher.manager()), ownapi.Path(path, id)))
}

// deploys returns the rows of `stack history`. The manager's own answer has the values of variables, which the page
// must not get.
func (s *Server) deploys(ctx context.Context, stack string) answer {
	var rows bytes.Buffer
	args := []string{"stack", "history", "--format=json", "--", stack}
	if err := s.cfg.Commands.Run(ctx, s.watcher.manager(), args, Streams{http.NoBody, &rows, io.Discard}); err != nil {
		return answer{Error: err.Error()}
	}
	return answer{Value: json.RawMessage("[" + strings.ReplaceAll(strings.TrimSpace(rows.String()), "\n", ",") + "]")}
}

// isID reports whether a text can be the ID of an object, and so is safe in a path.
func isID(text string) bool {
	return text != "" && len(text) <= 64 && strings.Trim(text, "abcdefghijklmnopqrstuvwxyz0123456789") == ""
}
