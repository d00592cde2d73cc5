package logs

import (
	"bytes"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Params are the names of a query's parameters.
const Params = "kind service task site status deploy since until grep ignore-case tail follow"

// MaxGrep is the length of the longest text to search for, in bytes.
const MaxGrep = 1024

// Query says which lines are wanted. Each field that is set narrows it.
type Query struct {
	Kind Kind
	// Stack is compared with the stack that was recorded. Clients name it in the path, so it is no parameter.
	Stack string
	// Service is a whole name or ID, and Task the beginning of an ID.
	Service, Task, Site string
	Deploy              int
	// StackID is compared with the one that was recorded. The manager sets it for a query with Deploy.
	StackID *string
	// Status is that of Requests, such as "502" or "5xx".
	Status string
	// Since and Until are inclusive.
	Since, Until time.Time
	// Grep is a text that a line contains. IgnoreCase applies to the letters of ASCII.
	Grep       string
	IgnoreCase bool
	// Tail is the number of lines from the end, counted after the other filters.
	Tail *int
	// Follow asks for new lines after the existing ones.
	Follow bool
}

// Selects reports whether the query is about a source.
func (q *Query) Selects(s *Source) bool {
	switch {
	case s.Kind != q.Kind:
		return false
	case q.Stack != "" && s.Stack != q.Stack:
		return false
	case q.Service != "" && s.Service != q.Service && s.ServiceID != q.Service:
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

// Overlaps reports whether the query wants any time from first to last.
func (q *Query) Overlaps(first, last time.Time) bool {
	tooLate := !q.Until.IsZero() && first.After(q.Until)
	return !tooLate && !last.Before(q.Since)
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
	set("task", q.Task, q.Task != "")
	set("site", q.Site, q.Site != "")
	set("status", q.Status, q.Status != "")
	set("deploy", strconv.Itoa(q.Deploy), q.Deploy != 0)
	set("since", q.Since.UTC().Format(time.RFC3339Nano), !q.Since.IsZero())
	set("until", q.Until.UTC().Format(time.RFC3339Nano), !q.Until.IsZero())
	set("grep", q.Grep, q.Grep != "")
	set("ignore-case", "1", q.IgnoreCase)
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
	return q, nil
}

// Matcher compares lines with a query's times and text.
type Matcher struct {
	q      Query
	needle []byte
	folded []byte
}

// NewMatcher returns the Matcher of a query.
func NewMatcher(q Query) *Matcher {
	m := &Matcher{q: q, needle: []byte(q.Grep)}
	m.needle = bytes.Clone(m.Fold(m.needle))
	return m
}

// Fold returns text in the form that Index takes. It has the same length, and is valid until the next call of Fold or
// Matches.
func (m *Matcher) Fold(text []byte) []byte {
	if !m.q.IgnoreCase {
		return text
	}
	m.folded = append(m.folded[:0], text...)
	for i, c := range m.folded {
		m.folded[i] = lower[c]
	}
	return m.folded
}

var lower = func() (table [256]byte) {
	for c := range table {
		table[c] = byte(c)
		if c >= 'A' && c <= 'Z' {
			table[c] += 'a' - 'A'
		}
	}
	return table
}()

// Index returns where the wanted text first appears in a result of Fold, or -1.
func (m *Matcher) Index(folded []byte) int { return bytes.Index(folded, m.needle) }

// Matches reports whether a line is wanted. A gap matches any text, because the missing lines may have contained it.
func (m *Matcher) Matches(l Line) bool {
	if l.Stream == Warning {
		return true
	}
	if !m.q.WantsStatus(l) {
		return false
	}
	return m.q.Overlaps(l.Time, l.Time) && (l.Stream == Gap || m.Index(m.Fold(l.Text)) >= 0)
}
