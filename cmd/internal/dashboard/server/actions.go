package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// actionTimeout limits a change. A deploy waits for the services that others depend on.
const actionTimeout = 15 * time.Minute

// Deployment says how to deploy a Compose file.
type Deployment struct {
	// Stack may be empty if the file has a name.
	Stack string
	// Variables are NAME=VALUE pairs. No other variables are available to the file.
	Variables     []string
	Prune, DryRun bool
	// OnLoaded, unless it is nil, is called with the stack's name once the file has been read.
	OnLoaded func(stack string)
}

// action is a change that the user has confirmed, or the plan of a deploy.
type action struct {
	Do string
	// Target is an ID, or the name of a stack, volume, secret or config. Value is the second argument of some actions,
	// such as the number of replicas or the image.
	Target, Value string
	// Content is the standard input: a Compose file, or the new value of a secret or config.
	Content   []byte
	Variables []string
	Prune     bool
}

// commandLines has the command line of each action except deploys. What the page has sent is behind "=" or "--", so it
// never becomes a flag.
var commandLines = map[string]string{
	"service.scale":     "service scale --detach -- {target}={value}",
	"service.update":    "service update --detach --image={value} -- {target}",
	"service.rollback":  "service rollback --detach -- {target}",
	"service.restart":   "service restart --detach -- {target}",
	"service.rebalance": "service rebalance --detach -- {target}",
	"service.run":       "service run --detach -- {target}",
	"service.remove":    "service rm -- {target}",
	"node.drain":        "node update --availability=drain -- {target}",
	"node.pause":        "node update --availability=pause -- {target}",
	"node.activate":     "node update --availability=active -- {target}",
	"node.promote":      "node promote -- {target}",
	"node.demote":       "node demote -- {target}",
	"node.remove":       "node rm -- {target}",
	"stack.rollback":    "stack rollback --detach --force -- {target} {value}",
	"stack.undo-plan":   "stack rollback --dry-run -- {target} {value}",
	"stack.stop":        "stack stop --detach -- {target}",
	"stack.start":       "stack start --detach -- {target}",
	"stack.remove":      "stack rm -- {target}",
	"network.remove":    "network rm -- {target}",
	"volume.remove":     "volume rm --node={value} -- {target}",
	"secret.rotate":     "secret rotate --detach -- {target} -",
	"secret.remove":     "secret rm -- {target}",
	"config.rotate":     "config rotate --detach -- {target} -",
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

// act carries out an action. It continues when the page is closed, but not beyond ctx. It is never repeated at another
// manager, because the first one may have done it.
func (s *Server) act(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	var a action
	if err := jsonbody.Decode(r.Body, maxBody, &a); err != nil {
		http.Error(w, "read the action: "+err.Error(), http.StatusBadRequest)
		return
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	defer s.watcher.refresh()
	manager := s.watcher.manager()
	if a.Do == "stack.plan" || a.Do == "stack.deploy" {
		d := Deployment{Stack: a.Target, Variables: a.Variables, Prune: a.Prune, DryRun: a.Do == "stack.plan"}
		if i := slices.IndexFunc(d.Variables, func(v string) bool { return strings.Index(v, "=") < 1 }); i >= 0 {
			http.Error(w, fmt.Sprintf("variable %d is not NAME=VALUE", i+1), http.StatusBadRequest)
			return
		}
		out := newSender(w)
		d.OnLoaded = func(stack string) { _ = out.send(output{Stack: stack}) }
		respond(out, a.Content, func(streams Streams) error { return s.cfg.Commands.Deploy(ctx, manager, d, streams) })
		return
	}
	args, err := a.args()
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	respond(newSender(w), a.Content, func(streams Streams) error {
		return s.cfg.Commands.Run(ctx, manager, args, streams)
	})
}

// logs follows the log of all tasks of a service. With raw, which a service with a terminal needs, lines do not name
// their tasks.
func (s *Server) logs(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	if !isID(query.Get("id")) {
		http.Error(w, "there is no such service", http.StatusNotFound)
		return
	}
	args := []string{"service", "logs", "--follow", "--timestamps", "--no-task-ids", "--tail=1000",
		fmt.Sprint("--raw=", query.Has("raw")), "--", query.Get("id")}
	respond(newSender(w), nil, func(streams Streams) error {
		return s.cfg.Commands.Run(r.Context(), s.watcher.manager(), args, streams)
	})
}
