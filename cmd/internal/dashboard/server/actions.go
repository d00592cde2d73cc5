package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// maxPrinted is how much of the end of a command's messages is kept for its outcome, in bytes.
const maxPrinted = 4000

// ErrPrinted is the error of a command that has written why it fails to its standard error.
var ErrPrinted = errors.New("the command has failed")

// Deployment says how to deploy a Compose file.
type Deployment struct {
	// Stack may be empty if the file has a name.
	Stack string
	// Variables is the text of an env file. No other variables are available to the file.
	Variables     string
	Prune, DryRun bool
	// OnLoaded, unless it is nil, is called with the stack's name once the file has been read.
	OnLoaded func(stack string)
}

// action is a change that the user has confirmed, or the plan of a deploy.
type action struct {
	Do string
	// Title is the page's name for a change. An action without one, such as a plan, gets no outcome.
	Title string
	// Target is an ID, or the name of a stack, volume, secret or config. Value is the second argument of some actions,
	// such as the number of replicas or the image.
	Target, Value string
	// Content is the standard input: a Compose file, or the new value of a secret or config.
	Content   []byte
	Variables string
	Prune     bool
	Seen      string
}

// commandLines has the command line of each action except deploys. What the page has sent is behind "=" or "--", so it
// never becomes a flag. Each command waits for as long as its change takes.
var commandLines = map[string]string{
	"service.scale":     "service scale -- {target}={value}",
	"service.update":    "service update --image={value} -- {target}",
	"service.rollback":  "service rollback -- {target}",
	"service.restart":   "service restart -- {target}",
	"service.rebalance": "service rebalance -- {target}",
	"service.run":       "service run -- {target}",
	"service.remove":    "service rm -- {target}",
	"node.drain":        "node update --availability=drain --wait -- {target}",
	"node.pause":        "node update --availability=pause -- {target}",
	"node.activate":     "node update --availability=active -- {target}",
	"node.promote":      "node promote -- {target}",
	"node.demote":       "node demote -- {target}",
	"node.remove":       "node rm -- {target}",
	"stack.rollback":    "stack rollback --force -- {target} {value}",
	"stack.undo-plan":   "stack rollback --dry-run -- {target} {value}",
	"stack.stop":        "stack stop --wait-timeout=0 -- {target}",
	"stack.start":       "stack start --wait-timeout=0 -- {target}",
	"stack.remove":      "stack rm -- {target}",
	"network.remove":    "network rm -- {target}",
	"volume.remove":     "volume rm --node={value} -- {target}",
	"secret.rotate":     "secret rotate -- {target} -",
	"secret.remove":     "secret rm -- {target}",
	"config.rotate":     "config rotate -- {target} -",
	"config.remove":     "config rm -- {target}",
}

// allowedActions returns the actions whose commands a role may run, sorted.
func allowedActions(role string) []string {
	allowed := []string{}
	if api.MayRun(role, "stack deploy") {
		allowed = append(allowed, "stack.deploy")
	}
	for name, line := range commandLines {
		nounAndVerb := strings.Fields(line)[:2]
		if api.MayRun(role, strings.Join(nounAndVerb, " ")) {
			allowed = append(allowed, name)
		}
	}
	slices.Sort(allowed)
	return allowed
}

// args returns the action's command line.
func (a *action) args() ([]string, error) {
	line, known := commandLines[a.Do]
	switch {
	case !known:
		return nil, fmt.Errorf("there is no action %q", a.Do)
	case a.Target == "":
		return nil, errors.New("the action has no target")
	}
	args := strings.Fields(line)
	fill := strings.NewReplacer("{target}", a.Target, "{value}", a.Value)
	for i := range args {
		args[i] = fill.Replace(args[i])
	}
	return args, nil
}

// output is a message to the page about a running command: a piece of what it prints, or finally its result.
type output struct {
	Text   string `json:",omitempty"`
	Stderr bool   `json:",omitempty"`
	Done   bool   `json:",omitempty"`
	Error  string `json:",omitempty"`
	// Stack is the name of a deploy's stack, which the page does not know if it comes from the Compose file.
	Stack string `json:",omitempty"`
	// Seen is for the deploy or rollback that follows a plan.
	Seen string `json:",omitempty"`
	// Outcome is the ID of the action's row in the table "outcomes".
	Outcome string `json:",omitempty"`
}

// outputWriter sends what a command prints. It never fails, because closing the page must not abort a change.
type outputWriter struct {
	to     *sender
	stderr bool
}

func (w outputWriter) Write(text []byte) (int, error) {
	_ = w.to.send(output{Text: string(text), Stderr: w.stderr})
	return len(text), nil
}

// respond runs a command, and sends what it prints and how it ends.
func respond(out *sender, input []byte, run func(Streams) error) {
	_ = out.send(output{}) // the page learns that the command has begun
	streams := Streams{In: bytes.NewReader(input), Out: outputWriter{to: out}, Err: outputWriter{to: out, stderr: true}}
	end := output{Done: true}
	if err := run(streams); err != nil {
		end.Error = err.Error()
	}
	_ = out.send(end)
}

// act carries out an action. It continues when the page is closed, but not beyond ctx. It has no time limit, because
// the swarm would go on with a change that the page had reported as failed. It is never repeated at another manager,
// because the first one may have done it.
func (s *Server) act(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	var a action
	if err := jsonbody.Decode(r.Body, maxBody, &a); err != nil {
		http.Error(w, "read the action: "+err.Error(), http.StatusBadRequest)
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	defer s.watcher.refresh()

	if a.Do == "dismiss" {
		s.outcomes.dismiss(a.Target)
		_ = newSender(w).send(output{Done: true})
		return
	}
	isDeploy := a.Do == "stack.plan" || a.Do == "stack.deploy"
	args, err := a.args()
	if err != nil && !isDeploy {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	out, manager := newSender(w), s.watcher.manager()
	run := func(streams Streams) error { return s.cfg.Commands.Run(ctx, manager, args, streams) }
	if isDeploy {
		d := Deployment{Stack: a.Target, Variables: a.Variables, Prune: a.Prune, DryRun: a.Do == "stack.plan"}
		d.OnLoaded = func(stack string) { _ = out.send(output{Stack: stack}) }
		run = func(streams Streams) error { return s.cfg.Commands.Deploy(ctx, manager, d, streams) }
	}
	respond(out, a.Content, func(streams Streams) error {
		streams.Seen = a.Seen
		streams.OnChecked = func(seen string) { _ = out.send(output{Seen: seen}) }
		return s.withOutcome(&a, out, streams, run)
	})
}

// withOutcome runs an action's command, and records how it ends unless the action has no title.
func (s *Server) withOutcome(a *action, out *sender, streams Streams, run func(Streams) error) error {
	end := func([]string, error) {}
	if a.Title != "" {
		var id string
		id, end = s.outcomes.begin(a.Title)
		_ = out.send(output{Outcome: id})
	}

	var messages lastWords
	streams.Err = io.MultiWriter(streams.Err, &messages)
	err := run(streams)
	if errors.Is(err, ErrPrinted) && messages.String() != "" {
		err = errors.New(messages.String())
	}
	if err != nil { // the page has named the target, and its users know no daemon
		why := strings.TrimPrefix(err.Error(), a.Target+": ")
		err = errors.New(strings.ReplaceAll(why, "Error response from daemon: ", ""))
	}

	var notes []string
	for line := range strings.Lines(messages.String()) {
		if err == nil && (strings.HasPrefix(line, "note:") || strings.HasPrefix(line, "warning:")) {
			notes = append(notes, strings.TrimSpace(line))
		}
	}
	end(notes, err)
	return err
}

// lastWords keeps the end of what is written to it.
type lastWords struct {
	mu   sync.Mutex
	text []byte
}

func (l *lastWords) Write(text []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, text...)
	l.text = l.text[max(0, len(l.text)-maxPrinted):]
	return len(text), nil
}

func (l *lastWords) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.TrimSpace(string(l.text))
}

// logs follows the log of all tasks of a service. Its lines are those of `logs --format json`.
func (s *Server) logs(w http.ResponseWriter, r *http.Request) {
	id := r.URL.Query().Get("id")
	if !isID(id) {
		http.Error(w, "there is no such service", http.StatusNotFound)
		return
	}
	args := []string{"logs", "--follow", "--format=json", "--tail=1000", "--", id}
	respond(newSender(w), nil, func(streams Streams) error {
		return s.cfg.Commands.Run(r.Context(), s.watcher.manager(), args, streams)
	})
}
