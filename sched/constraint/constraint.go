// Package constraint reads placement constraints such as "node.labels.zone == a", and matches nodes against them, as
// Swarm does. Check also refuses constraints that no node could ever satisfy.
package constraint

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state"
)

// The characters that Swarm allows (swarmkit manager/constraint).
var (
	constraintKey   = lazyregexp.New(`(?i)^[a-z_][a-z0-9\-_.]+$`)
	constraintValue = lazyregexp.New(`(?i)^[a-z0-9:\-_\s\.\*\(\)\?\+\[\]\\\^\$\|\/]+$`)
)

const (
	nodeLabels   = "node.labels."
	engineLabels = "engine.labels."
)

// constraint is one "key == value" or "key != value".
type constraint struct {
	text       string // as it was written
	key, value string
	not        bool
}

// List is a spec's constraints, which must all hold. One that cannot be parsed, or whose key is unknown, never does.
type List struct {
	all     []constraint
	invalid []string // those that cannot be parsed
}

// Parse reads constraints. It accepts any text, because stored specs may be invalid; Check says what is wrong.
func Parse(exprs []string) List {
	var c List
	for _, e := range exprs {
		one, err := parseConstraint(e)
		if err != nil {
			c.invalid = append(c.invalid, e)
			continue
		}
		c.all = append(c.all, one)
	}
	return c
}

func parseConstraint(expr string) (constraint, error) {
	for _, op := range []string{"==", "!="} {
		key, value, ok := strings.Cut(expr, op)
		if !ok {
			continue
		}
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if !constraintKey.MatchString(key) {
			return constraint{}, fmt.Errorf("key '%s' is invalid", key)
		}
		if !constraintValue.MatchString(value) {
			return constraint{}, fmt.Errorf("value '%s' is invalid", value)
		}
		return constraint{text: expr, key: key, value: value, not: op == "!="}, nil
	}
	return constraint{}, fmt.Errorf("constraint expected one operator from ==, !=: %q", expr)
}

// Len returns the number of constraints.
func (cs List) Len() int { return len(cs.invalid) + len(cs.all) }

// Holds reports whether a node satisfies the constraint with an index in Texts.
func (cs List) Holds(i int, n *state.Node) bool {
	return i >= len(cs.invalid) && cs.all[i-len(cs.invalid)].match(n)
}

// Texts returns all constraints as they were written.
func (cs List) Texts() []string {
	list := slices.Clone(cs.invalid)
	for i := range cs.all {
		list = append(list, cs.all[i].text)
	}
	return list
}

// SelectsNodes reports whether a constraint asks for particular nodes, by their ID, name, address or labels.
func (cs List) SelectsNodes() bool {
	return slices.ContainsFunc(cs.all, func(c constraint) bool {
		key := strings.ToLower(c.key)
		return !c.not && key != "node.role" && !strings.HasPrefix(key, "node.platform.")
	})
}

// Match reports whether a node satisfies all constraints.
func (cs List) Match(n *state.Node) bool {
	if len(cs.invalid) > 0 {
		return false
	}
	for i := range cs.all {
		if !cs.all[i].match(n) {
			return false
		}
	}
	return true
}

// Broken returns the first constraint that a node does not satisfy, with the node's value, or "" if it satisfies all.
func (cs List) Broken(n *state.Node) string {
	if len(cs.invalid) > 0 {
		return fmt.Sprintf("%q is no constraint", cs.invalid[0])
	}
	for i := range cs.all {
		c := &cs.all[i]
		if c.match(n) {
			continue
		}
		switch what, known := c.of(n); {
		case !known:
			return fmt.Sprintf("%q: unknown key", c.text)
		case what == "":
			return fmt.Sprintf("%q: it has none", c.text)
		default:
			return fmt.Sprintf("%q: it has %s", c.text, what)
		}
	}
	return ""
}

func (c *constraint) match(n *state.Node) bool {
	what, known := c.of(n)
	switch {
	case !known:
		return false
	case strings.EqualFold(c.key, "node.ip"):
		return c.matchIP(what)
	case strings.EqualFold(c.key, "node.platform.arch"):
		return strings.EqualFold(Arch(c.value), Arch(what)) != c.not // nodes report "x86_64" for "amd64"
	}
	return strings.EqualFold(c.value, what) != c.not
}

// of returns a node's value for the constraint's key, or false if there is no such key. The names of labels are
// case-sensitive.
func (c *constraint) of(n *state.Node) (value string, known bool) {
	switch key := strings.ToLower(c.key); {
	case key == "node.id":
		return n.ID, true
	case key == "node.hostname":
		return n.Description.Hostname, true
	case key == "node.ip":
		return n.Status.Addr, true
	case key == "node.role":
		return string(n.Role), true
	case key == "node.platform.os":
		return n.Description.Platform.OS, true
	case key == "node.platform.arch":
		return n.Description.Platform.Architecture, true
	}
	return Label(n, c.key)
}

// IsLabel reports whether a key is "node.labels.X" or "engine.labels.X".
func IsLabel(key string) bool {
	_, isNodes := cutFold(key, nodeLabels)
	_, isEngines := cutFold(key, engineLabels)
	return isNodes || isEngines
}

// Label returns a node's value for "node.labels.X" or "engine.labels.X", or false if key is neither.
func Label(n *state.Node, key string) (value string, known bool) {
	if name, ok := cutFold(key, nodeLabels); ok {
		return n.Spec.Labels[name], true
	}
	if name, ok := cutFold(key, engineLabels); ok {
		return n.Description.Engine.Labels[name], true
	}
	return "", false
}

// cutFold removes a prefix from a longer text, ignoring case.
func cutFold(s, prefix string) (rest string, ok bool) {
	if len(s) <= len(prefix) || !strings.EqualFold(s[:len(prefix)], prefix) {
		return "", false
	}
	return s[len(prefix):], true
}

func (c *constraint) matchIP(addr string) bool {
	ip, err := netip.ParseAddr(addr)
	if err != nil {
		return c.not
	}
	if a, err := netip.ParseAddr(c.value); err == nil {
		return (a.Unmap() == ip.Unmap()) != c.not
	}
	if p, err := netip.ParsePrefix(c.value); err == nil {
		return p.Contains(ip.Unmap()) != c.not
	}
	return false
}

// Arch returns the same spelling for both names of an architecture, that of uname and that of Go.
func Arch(a string) string {
	a = strings.ToLower(a)
	switch a {
	case "x86_64":
		return "amd64"
	case "aarch64":
		return "arm64"
	}
	return a
}
