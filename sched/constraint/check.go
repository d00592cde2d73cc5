package constraint

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/spelling"
)

// knownKeys are the keys of constraints. The name of a label follows the last two.
var knownKeys = []string{"node.id", "node.hostname", "node.ip", "node.role", "node.platform.os", "node.platform.arch",
	nodeLabels, engineLabels}

// noName replaces the missing name of a label.
const noName = "NAME"

// Check returns an error if a spec's placement constraints are invalid. It refuses what Swarm refuses, with
// Swarm's messages, and also what would never match in Swarm: unknown keys (the error suggests a known one), values
// that no node can have, and constraints that exclude each other. The errors of the last two kinds have a method
// Unsatisfiable: such a spec is well-formed, and its tasks would wait.
func Check(exprs []string) error {
	var all []constraint
	for _, e := range exprs {
		c, err := parseConstraint(e)
		if err == nil {
			err = c.checkKey()
		}
		if err != nil {
			return err
		}
		all = append(all, c)
	}
	if err := satisfiable(all); err != nil {
		return unsatisfiableError{err}
	}
	return nil
}

type unsatisfiableError struct{ error }

// Unsatisfiable marks the error.
func (unsatisfiableError) Unsatisfiable() {}

// satisfiable returns why no node can satisfy all constraints.
func satisfiable(all []constraint) error {
	seen := make(map[string]*constraintSet) // by canonical key
	for _, c := range all {
		if err := c.checkValue(); err != nil {
			return err
		}
		key := c.canonical()
		if seen[key] == nil {
			seen[key] = &constraintSet{key: key}
		}
		for _, o := range seen[key].add(c) {
			if o.excludes(c, key) {
				return fmt.Errorf("constraints %q and %q contradict each other: no node can satisfy both", o.text,
					c.text)
			}
		}
	}
	return nil
}

// constraintSet holds the constraints on one key, each once. Only a few different == constraints can be true together,
// so checking a list takes linear time.
type constraintSet struct {
	key        string
	all, equal []constraint
	known      map[comparison]bool
}

type comparison struct {
	not   bool
	value string
}

// add returns the earlier constraints that c could contradict.
func (s *constraintSet) add(c constraint) (rivals []constraint) {
	v := comparison{c.not, strings.ToLower(c.value)}
	if p, ok := c.prefix(); ok && s.key == "node.ip" {
		v.value = p.String()
	}
	if s.known[v] {
		return nil
	}
	if s.known == nil {
		s.known = map[comparison]bool{}
	}
	s.known[v] = true
	rivals = s.all
	if c.not && s.key != "node.role" {
		rivals = s.equal
	}
	s.all = append(s.all, c)
	if !c.not {
		s.equal = append(s.equal, c)
	}
	return rivals
}

// checkKey refuses keys that do not exist.
func (c *constraint) checkKey() error {
	key := c.canonical()
	matches := func(known string) bool {
		if strings.HasSuffix(known, ".") {
			return strings.HasPrefix(key, known) && len(key) > len(known)
		}
		return known == key
	}
	if slices.ContainsFunc(knownKeys, matches) {
		return nil
	}
	if near := nearestKey(c.key); near != "" {
		return fmt.Errorf("constraint %q: unknown key '%s': did you mean %s?", c.text, c.key, near)
	}
	return fmt.Errorf("constraint %q: unknown key '%s': the keys are %s", c.text, c.key, keyList())
}

// checkValue refuses values that no node can have.
func (c *constraint) checkValue() error {
	switch c.canonical() {
	case "node.role":
		if !slices.Contains([]string{"manager", "worker"}, strings.ToLower(c.value)) {
			return fmt.Errorf("constraint %q: a node's role is manager or worker", c.text)
		}
	case "node.ip":
		if _, ok := c.prefix(); !ok {
			return fmt.Errorf("constraint %q: want an IP address or a prefix like 192.0.2.0/24", c.text)
		}
	}
	return nil
}

// canonical returns the key in lower case, except for the name of a label.
func (c *constraint) canonical() string {
	for _, prefix := range []string{nodeLabels, engineLabels} {
		if name, ok := cutFold(c.key, prefix); ok {
			return prefix + name
		}
	}
	return strings.ToLower(c.key)
}

// excludes reports whether no node can satisfy both; key is the canonical key that they share.
func (c *constraint) excludes(o constraint, key string) bool {
	if key == "node.role" && c.not && o.not {
		return !strings.EqualFold(c.value, o.value) // there are only two roles
	}
	if c.not && o.not {
		return false
	}
	if key == "node.ip" {
		return excludesIP(c, &o)
	}
	same := strings.EqualFold(c.value, o.value)
	if key == "node.platform.arch" {
		same = Arch(c.value) == Arch(o.value)
	}
	return same == (c.not != o.not)
}

// excludesIP reports whether two networks exclude each other: they have no address in common, or one of them contains
// only addresses that the other one excludes.
func excludesIP(a, b *constraint) bool {
	if a.not {
		a, b = b, a
	}
	p, okP := a.prefix()
	q, okQ := b.prefix()
	if !okP || !okQ {
		return false
	}
	if b.not {
		return q.Bits() <= p.Bits() && q.Contains(p.Addr())
	}
	return !p.Overlaps(q)
}

// prefix returns the value of a constraint on addresses.
func (c *constraint) prefix() (netip.Prefix, bool) {
	if a, err := netip.ParseAddr(c.value); err == nil {
		a = a.Unmap()
		return netip.PrefixFrom(a, a.BitLen()), true
	}
	p, err := netip.ParsePrefix(c.value)
	return p.Masked(), err == nil
}

// nearestKey returns the known key that is most similar to a mistyped one, or "". The name of a label is kept.
func nearestKey(key string) string {
	best, least := "", 0
	for _, known := range knownKeys {
		meant, compared := known, known
		if strings.HasSuffix(known, ".") {
			name := labelName(key)
			meant, compared = known+name, known+name
			if name == noName {
				compared = strings.TrimSuffix(known, ".")
			}
		}
		lower, compared := strings.ToLower(key), strings.ToLower(compared)
		d := spelling.Distance(lower, compared)
		_, short, _ := strings.Cut(compared, ".")
		if !strings.Contains(key, ".") || strings.HasPrefix(lower, "label") {
			d = min(d, spelling.Distance(lower, short)) // the "node." may be missing
		}
		if d <= max(2, len(known)/4) && (best == "" || d < least) {
			best, least = meant, d
		}
	}
	return best
}

// labelName returns the name in a mistyped label key: the text after the second dot, or after the first if the "node."
// is missing.
func labelName(key string) string {
	parts := strings.SplitN(key, ".", 3)
	switch {
	case len(parts) == 3 && strings.HasPrefix(strings.ToLower(parts[0]), "label"):
		return parts[1] + "." + parts[2]
	case len(parts) == 3 && parts[2] != "":
		return parts[2]
	case len(parts) == 2 && strings.HasPrefix(strings.ToLower(parts[0]), "label") && parts[1] != "":
		return parts[1]
	}
	return noName
}

func keyList() string {
	var list []string
	for _, k := range knownKeys {
		if strings.HasSuffix(k, ".") {
			k += noName
		}
		list = append(list, k)
	}
	return strings.Join(list[:len(list)-1], ", ") + " and " + list[len(list)-1]
}
