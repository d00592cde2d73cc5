package logs

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Params are the names of a query's parameters.
const Params = "kind service services task site status deploy since until grep ignore-case before after tail follow"

// MaxGrep is the length of the longest text to search for, in bytes.
const MaxGrep = 1024

// MaxContext limits Query.Before and Query.After.
const MaxContext = 1000

// Query says which lines are wanted. Each field that is set narrows it.
type Query struct {
	Kind Kind
	// Stack is compared with the stack that was recorded. Clients name it in the path, so it is no parameter.
	Stack string
	// Service is a whole name or ID, and Task the beginning of an ID.
	Service, Task, Site string
	// Services are the whole names of several services.
	Services []string
	Deploy   int
	// StackID is compared with the one that was recorded. The manager sets it for a query with Deploy.
	StackID *string
	// Status is that of Requests, such as "502" or "5xx".
	Status string
	// Since and Until are inclusive.
	Since, Until time.Time
	// NodeSince has a later Since for some nodes. It only saves work.
	NodeSince NodeTimes
	// Grep is a text that a line contains.
	Grep       string
	IgnoreCase bool
	// Before and After are how many lines of its task are wanted around each match of Grep, within Since and Until.
	Before, After int
	// Tail is the number of lines from the end, counted after the other filters.
	Tail *int
	// Follow asks for new lines after the existing ones.
	Follow bool
}

// NodeTimes has a time for each node's ID.
type NodeTimes map[string]time.Time

// Selects reports whether the query is about a source.
func (q *Query) Selects(s *Source) bool {
	switch {
	case s.Kind != q.Kind:
		return false
	case q.Stack != "" && s.Stack != q.Stack:
		return false
	case q.Service != "" && s.Service != q.Service && s.ServiceID != q.Service:
		return false
	case !q.HasAmongServices(s):
		return false
	case q.Site != "" && s.Site != q.Site:
		return false
	case !q.mayHaveStatus(s):
		return false
	case q.Deploy != 0 && s.Deploy != q.Deploy:
		return false
	case q.StackID != nil && s.StackID != *q.StackID:
		return false
	}
	return strings.HasPrefix(s.Task, q.Task)
}

// HasAmongServices reports whether a source passes Services.
func (q *Query) HasAmongServices(s *Source) bool {
	return len(q.Services) == 0 || slices.Contains(q.Services, s.Service)
}

// Overlaps reports whether the query wants any time from first to last.
func (q *Query) Overlaps(first, last time.Time) bool {
	tooLate := !q.Until.IsZero() && first.After(q.Until)
	return !tooLate && !last.Before(q.Since)
}

// HasContext reports whether lines around the matches are wanted.
func (q *Query) HasContext() bool { return q.Before > 0 || q.After > 0 }

// Unfiltered returns the query whose answer a Grep needs.
func (q *Query) Unfiltered() Query {
	all := *q
	all.Grep, all.IgnoreCase, all.Before, all.After = "", false, 0, 0
	if q.Tail != nil && *q.Tail > 0 {
		all.Tail = nil
	}
	return all
}

// OnNode returns the query for one node.
func (q *Query) OnNode(id string) Query {
	own := *q
	own.NodeSince = nil
	if since := q.NodeSince[id]; since.After(q.Since) {
		own.Since = since
	}
	return own
}

// Values returns the query's parameters.
func (q *Query) Values() url.Values {
	v := url.Values{}
	set := func(name, value string, given bool) {
		if given {
			v.Set(name, value)
		}
	}
	set("kind", string(q.Kind), q.Kind != Tasks)
	set("service", q.Service, q.Service != "")
	set("services", strings.Join(q.Services, ","), len(q.Services) > 0)
	set("task", q.Task, q.Task != "")
	set("site", q.Site, q.Site != "")
	set("status", q.Status, q.Status != "")
	set("deploy", strconv.Itoa(q.Deploy), q.Deploy != 0)
	set("since", q.Since.UTC().Format(time.RFC3339Nano), !q.Since.IsZero() || len(q.NodeSince) > 0)
	for _, node := range slices.Sorted(maps.Keys(q.NodeSince)) {
		v.Add("since", q.NodeSince[node].UTC().Format(time.RFC3339Nano)+"@"+node)
	}
	set("until", q.Until.UTC().Format(time.RFC3339Nano), !q.Until.IsZero())
	set("grep", q.Grep, q.Grep != "")
	set("ignore-case", "1", q.IgnoreCase)
	set("before", strconv.Itoa(q.Before), q.Before != 0)
	set("after", strconv.Itoa(q.After), q.After != 0)
	set("follow", "1", q.Follow)
	if q.Tail != nil {
		v.Set("tail", strconv.Itoa(*q.Tail))
	}
	return v
}

// ParseQuery reads and checks the parameters of a request about a stack, or with "" about all services.
func ParseQuery(stack string, v url.Values) (q Query, err error) {
	q = Query{
		Kind: Kind(v.Get("kind")), Stack: stack, Service: v.Get("service"), Task: v.Get("task"), Site: v.Get("site"),
		Grep: v.Get("grep"),
	}
	if v.Get("services") != "" {
		q.Services = strings.Split(v.Get("services"), ",")
	}
	if q.Kind != Tasks && q.Kind != Requests {
		return q, fmt.Errorf("kind: write %s, or leave it out for the output of tasks", Requests)
	}
	q.Status = v.Get("status")
	if err := CheckStatus(q.Status); err != nil {
		return q, fmt.Errorf("status: %w", err)
	}
	if q.Status != "" && q.Kind != Requests {
		return q, fmt.Errorf("status: only the kind %s has one", Requests)
	}
	if len(q.Grep) > MaxGrep || strings.Contains(q.Grep, "\n") {
		return q, fmt.Errorf("grep: write one line of at most %d bytes", MaxGrep)
	}
	for name, to := range map[string]*bool{"ignore-case": &q.IgnoreCase, "follow": &q.Follow} {
		if *to, err = strconv.ParseBool(v.Get(name)); err != nil && v.Has(name) {
			return q, fmt.Errorf("%s: write 1 or 0", name)
		}
	}
	for name, to := range map[string]*time.Time{"since": &q.Since, "until": &q.Until} {
		if *to, err = time.Parse(time.RFC3339Nano, v.Get(name)); err != nil && v.Has(name) {
			return q, fmt.Errorf("%s: write a time such as 2026-05-01T12:00:00Z", name)
		}
	}
	if v.Has("deploy") {
		if q.Deploy, err = strconv.Atoi(v.Get("deploy")); err != nil || q.Deploy < 1 {
			return q, fmt.Errorf("deploy: %.20q is not the number of a deploy", v.Get("deploy"))
		}
	}
	if v.Has("tail") && v.Get("tail") != "all" {
		n, err := strconv.Atoi(v.Get("tail"))
		if err != nil || n < 0 {
			return q, fmt.Errorf("tail: %.20q is not a number of lines", v.Get("tail"))
		}
		q.Tail = &n
	}
	if q.NodeSince, err = parseNodeSince(v["since"]); err != nil {
		return q, err
	}
	err = q.parseContext(v)
	return q, err
}

// parseNodeSince reads the values of since after the first.
func parseNodeSince(values []string) (NodeTimes, error) {
	if len(values) < 2 {
		return nil, nil
	}
	byNode := NodeTimes{}
	for _, value := range values[1:] {
		text, node, _ := strings.Cut(value, "@")
		since, err := time.Parse(time.RFC3339Nano, text)
		if err != nil || node == "" {
			return nil, errors.New("since: write each value after the first as TIME@NODE-ID")
		}
		byNode[node] = since
	}
	return byNode, nil
}

func (q *Query) parseContext(v url.Values) error {
	for name, to := range map[string]*int{"before": &q.Before, "after": &q.After} {
		if !v.Has(name) {
			continue
		}
		n, err := strconv.Atoi(v.Get(name))
		if err != nil || n < 0 || n > MaxContext {
			return fmt.Errorf("%s: write a number of lines up to %d", name, MaxContext)
		}
		if q.Grep == "" || q.Kind != Tasks {
			return fmt.Errorf("%s: it needs grep, in the output of tasks", name)
		}
		*to = n
	}
	return nil
}
