package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/agent/api/allowlist"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// The permissions that a Rule can require besides the role, named like the flags that grant them.
const needsLogs, needsExec = "logs", "exec"

// maxViewerBody limits the body of a viewer's request.
const maxViewerBody = 64 << 10

// Rule is what a viewer may ask on one route, and what it gets.
type Rule struct {
	// Stream is true if the answer may go on without end. It then has one JSON value on each line, unless it is Whole.
	Stream bool

	needs string
	// params lists the allowed query parameters, separated by spaces.
	params   string
	upgrades bool
	// body checks a request's body, and returns the one to pass on.
	body func([]byte) ([]byte, error)
	// fields lists the answer's visible fields; if it is empty, the answer is passed on unchanged. keeps, if set,
	// selects the visible lines of a stream.
	fields allowlist.List
	keeps  func(line []byte) bool
}

// inTask matches the path of a request to a task's engine, with an optional API version. Group 1 is what follows an
// exec's ID, and group 2 is any other path.
var inTask = lazyregexp.New(`^engine/(?:v[0-9.]+/)?(?:exec/[0-9a-zA-Z]+(/[a-z]+)|([a-z_/]+))$`)

// Admit returns the rule for the request of somebody who is no admin, or why the request is refused. route is the
// pattern that it matches, and rest the value of "{path...}" at its end. Admit may replace the request's body.
func Admit(who Rights, r *http.Request, route, rest string) (*Rule, error) {
	if start, ok := strings.CutSuffix(route, "{path...}"); ok {
		switch m := inTask.FindStringSubmatch(rest); {
		case m == nil:
		case m[1] != "":
			route = start + "engine/exec/*" + m[1]
		default:
			route = start + "engine/" + m[2]
		}
	}
	rule := rules()[r.Method+" "+route]
	upgrades := r.Header.Get("Upgrade") != ""
	switch {
	case rule == nil, who.Role != Viewer, upgrades && !rule.upgrades:
		return nil, fmt.Errorf("%s is a %s, and this is for admins", who.Name, who.Role)
	case rule.needs == needsLogs && !who.Logs, rule.needs == needsExec && !who.Exec:
		return nil, fmt.Errorf("%s is a viewer without %s: an admin allows that with "+
			"`meshswarm access update --%[2]s %[1]s`", who.Name, rule.needs)
	}
	if err := rule.checkQuery(r.URL.RawQuery); err != nil {
		return nil, err
	}
	return rule, rule.readBody(r)
}

// viewerFilters are the filters that a viewer may use. They compare only visible fields: others would let a viewer
// guess hidden values.
var viewerFilters = strings.Fields(`id name names service node desired-state runtime _up-to-date role membership mode
	driver scope type dangling event network secret config label`)

func (rule *Rule) checkQuery(raw string) error {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return fmt.Errorf("read the query: %w", err)
	}
	for name := range query {
		if !slices.Contains(strings.Fields(rule.params), name) {
			return fmt.Errorf("the parameter %.80q is for admins", name)
		}
	}
	for _, text := range query["filters"] {
		f, err := filters.FromJSON(text)
		if err != nil {
			return err
		}
		for _, name := range f.Keys() {
			if !slices.Contains(viewerFilters, name) {
				return fmt.Errorf("the filter %.80q is for admins", name)
			}
		}
		for _, label := range f.Get("label") {
			if key, _, _ := strings.Cut(label, "="); !allowlist.Label(key) {
				return fmt.Errorf("the label %.80q is for admins: viewers filter by %s", key, state.LabelStack)
			}
		}
	}
	return nil
}

// readBody reads and checks the whole body up front, so that a slow client holds nothing that other callers wait for.
func (rule *Rule) readBody(r *http.Request) error {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxViewerBody+1))
	switch {
	case err != nil:
		return fmt.Errorf("read the request: %w", err)
	case len(body) > maxViewerBody, len(body) > 0 && r.Method != http.MethodPost:
		return errors.New("the request's body is too large for a viewer")
	case rule.body != nil:
		if body, err = rule.body(body); err != nil {
			return err
		}
	}
	r.Body = http.NoBody
	r.ContentLength = int64(len(body))
	r.TransferEncoding = nil
	if len(body) > 0 {
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return nil
}

// unprivileged refuses an exec that could leave its container. The engine gets only the fields that are known here.
func unprivileged(body []byte) ([]byte, error) {
	var o container.ExecOptions
	if err := json.Unmarshal(body, &o); err != nil {
		return nil, fmt.Errorf("read the request: %w", err)
	}
	if o.Privileged {
		return nil, errors.New("a privileged exec is for admins")
	}
	return json.Marshal(o)
}

// Whole reports whether a successful answer is passed on as it is.
func (rule *Rule) Whole() bool { return rule.fields == "" }

// Reduce filters a successful answer, or one line of a stream, down to what a viewer may see. It returns one line of
// JSON, or nothing if the whole line is hidden.
func (rule *Rule) Reduce(answer []byte) ([]byte, error) {
	line, err := rule.fields.Reduce(answer)
	if err != nil {
		return nil, err
	}
	if rule.keeps != nil && !rule.keeps(line) {
		return nil, nil
	}
	return line, nil
}

// Hidden replaces the end of a text that a viewer may see only in part.
const Hidden = reason.Hidden

// ErrorMessage returns the part of an error's message that a viewer may see on this route.
func (rule *Rule) ErrorMessage(m reason.Message) string {
	if rule.needs == needsExec { // about its own command, in a container that it may look into
		return m.String()
	}
	return reason.Shown(m)
}

// taskActions are the events of tasks' containers that a viewer may see. Exec events would reveal the command.
var taskActions = []string{
	"create", "start", "die", "oom", "destroy", "health_status: healthy", "health_status: unhealthy",
}

// visibleEvent reports whether a viewer may see an event: any event of the swarm, and the taskActions of a task.
func visibleEvent(line []byte) bool {
	var e events.Message
	if json.Unmarshal(line, &e) != nil {
		return false
	}
	if e.Scope == "swarm" {
		return true
	}
	ofTask := e.Type == events.ContainerEventType && e.Actor.Attributes[state.LabelTask] != ""
	return ofTask && slices.Contains(taskActions, string(e.Action))
}
