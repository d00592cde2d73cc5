package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"

	"github.com/meshswarm/meshswarm/internal/ownapi/allowlist"
	"github.com/meshswarm/meshswarm/raft/state"
)

// What a Rule needs besides the role, named like the flags that allow it.
const needsLogs, needsExec = "logs", "exec"

// maxViewerBody limits the body of a viewer's request.
const maxViewerBody = 64 << 10

// Rule is what a viewer may ask on one route, and what it gets.
type Rule struct {
	// Stream is true if the answer may go on without end. It then has one JSON value on each line, unless it is Whole.
	Stream bool

	needs string
	// params are the names that the query may have.
	params   string
	upgrades bool
	// body checks a request's body, and returns the one to pass on.
	body func([]byte) ([]byte, error)
	// fields is empty for an answer that is passed on as it is. keeps decides about each line of a stream.
	fields allowlist.List
	keeps  func(line []byte) bool
}

// inTask matches a request to the engine of a task: the version, and the exec or else the rest.
var inTask = regexp.MustCompile(`^engine/(?:v[0-9.]+/)?(?:exec/[0-9a-zA-Z]+(/[a-z]+)|([a-z_/]+))$`)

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
		return nil, fmt.Errorf("%s is a viewer without %s: an admin allows that with `meshswarm access add --%[2]s`",
			who.Name, rule.needs)
	}
	if err := rule.checkQuery(r.URL.RawQuery); err != nil {
		return nil, err
	}
	return rule, rule.readBody(r)
}

// viewerFilters compare only what a viewer sees anyway. Others would let it guess hidden values.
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

// readBody reads the whole body now, so that a slow one holds nothing that other callers wait for.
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

// Reduce returns what a viewer gets of a successful answer, or of one line of a stream: one line, or nothing.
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

// Hidden ends a text of which a viewer does not get the rest.
const Hidden = allowlist.Hidden

// Text returns what a viewer gets of a message.
func Text(message string) string { return allowlist.Text(message) }

// ErrorText returns what a viewer gets of an error's message.
func (rule *Rule) ErrorText(message string) string {
	if rule.needs == needsExec { // about its own command, in a container that it may look into
		return message
	}
	return Text(message)
}

// taskActions are the events of tasks' containers that a viewer gets. Those of execs have the command in them.
var taskActions = []string{
	"create", "start", "die", "oom", "destroy", "health_status: healthy", "health_status: unhealthy",
}

// visibleEvent reports whether a viewer gets an event: those of the swarm, and some of its tasks.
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
