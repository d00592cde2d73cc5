// Package egress has the list of destinations that a service may reach outside the swarm: its syntax, its label
// and its matching. It keeps no state and does no I/O. The data plane (netstack) enforces a list, remembers which
// addresses a task has learned for its names, and knows which addresses are the machine's own.
package egress

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Label has a service's entries with commas, or None. It is no part of a revision, so a change restarts no task.
const Label = "meshswarm.egress"

// labelPublicOnly marks the labels that nodes get with the tasks of a confined stack. No spec has it.
const labelPublicOnly = "meshswarm.egress.public-only"

// labelOnHold marks the labels that nodes get with the tasks of a swarm that is on hold. No spec has it.
const labelOnHold = "meshswarm.egress.on-hold"

// UserAgentToken in a request's User-Agent says that the client knows x-egress and meshswarm's other Compose keys. The
// leader keeps the protection of a stack's service for other clients, because they leave it out by accident.
const UserAgentToken = "meshswarm-egress"

const (
	// Public is the entry for the internet, without the machine itself and private networks.
	Public = "public"
	// None is the label's value for an empty list, because an empty label is too easily taken for no label.
	None = "none"
	// MaxEntries limits a list, which is searched for each new connection and sent with each task.
	MaxEntries = 256
)

// List says what a task may reach. The nil list allows everything. A list never changes, so goroutines can share it.
type List struct {
	entries    []Entry
	publicOnly bool
}

// New returns the list with these entries, in their order and without repetitions.
func New(entries ...Entry) (*List, error) {
	l := &List{}
	for _, e := range entries {
		if slices.Contains(l.entries, e) {
			continue
		}
		if len(l.entries) == MaxEntries {
			return nil, fmt.Errorf("more than %d entries: combine some into subnets or wildcards", MaxEntries)
		}
		l.entries = append(l.entries, e)
	}
	return l, nil
}

// Parse reads a value of Label.
func Parse(value string) (*List, error) {
	switch strings.TrimSpace(value) {
	case None:
		return New()
	case "":
		return nil, fmt.Errorf("it is empty: write %s to allow nothing, or remove it to allow everything", None)
	}
	var entries []Entry
	for text := range strings.SplitSeq(value, ",") {
		text = strings.TrimSpace(text)
		e, err := ParseEntry(text)
		if err != nil {
			return nil, fmt.Errorf("entry %q: %w", text, err)
		}
		entries = append(entries, e)
	}
	return New(entries...)
}

// In returns the list in a service's labels, or nil. Managers refuse an invalid value, but if one is stored
// nevertheless, it allows nothing.
func In(labels map[string]string) (l *List) {
	if value, found := labels[Label]; found {
		var err error
		if l, err = Parse(value); err != nil {
			l = &List{}
		}
	}
	if labels[labelPublicOnly] != "" {
		return l.PublicOnly()
	}
	return l
}

// Confine returns a copy of a service's labels for which In returns a list that is PublicOnly.
func Confine(labels map[string]string) map[string]string {
	confined := map[string]string{}
	maps.Copy(confined, labels)
	confined[labelPublicOnly] = "true"
	return confined
}

// Hold returns a copy of a service's labels for which In returns an empty list, and IsHeld is true. Nodes of the last
// release obey that list, too.
func Hold(labels map[string]string) map[string]string {
	held := map[string]string{}
	maps.Copy(held, labels)
	held[Label] = None
	held[labelOnHold] = "true"
	return held
}

// IsHeld reports whether labels are a result of Hold.
func IsHeld(labels map[string]string) bool { return labels[labelOnHold] != "" }

// PublicOnly returns a list that allows only the public addresses among those that l allows. That also holds for the
// addresses of its names.
func (l *List) PublicOnly() *List {
	if l == nil {
		return &List{entries: []Entry{{}}, publicOnly: true}
	}
	return &List{entries: l.entries, publicOnly: true}
}

// Entries returns the entries of a list that is not nil.
func (l *List) Entries() []Entry { return slices.Clone(l.entries) }

// String returns the canonical value of Label, which does not record PublicOnly. It is empty for nil.
func (l *List) String() string {
	switch {
	case l == nil:
		return ""
	case len(l.entries) == 0:
		return None
	}
	texts := make([]string, len(l.entries))
	for i, e := range l.entries {
		texts[i] = e.String()
	}
	return strings.Join(texts, ",")
}

// Equal reports whether two lists, which may be nil, are the same.
func (l *List) Equal(other *List) bool {
	if l == nil || other == nil {
		return l == other
	}
	return l.publicOnly == other.publicOnly && slices.Equal(l.entries, other.entries)
}

// Target is the destination of a packet.
type Target struct {
	// Addr has no zone. For an address behind NAT64, it is the IPv4 address.
	Addr netip.Addr
	// Port is zero for a ping, which may go to any address that has an allowed port.
	Port uint16
	// Public is the node's verdict: IsPublic(Addr), and the address is not one of the machine's own.
	Public bool
}

// Allows reports whether Public or a subnet allows a target. It does not allocate.
func (l *List) Allows(t Target) bool {
	if l == nil {
		return true
	}
	if l.publicOnly && !t.Public {
		return false
	}
	addr := t.Addr.Unmap()
	for i := range l.entries {
		e := &l.entries[i]
		hasAddr := e.Subnet.Contains(addr) || (t.Public && e.isPublic())
		if hasAddr && e.hasPort(t.Port) {
			return true
		}
	}
	return false
}

// AllowsAs reports whether an entry for a name allows a target whose address the task has learned for that name. Like
// the other methods, it accepts a name in any case, with or without the final dot. It does not allocate.
func (l *List) AllowsAs(name string, t Target) bool {
	if l == nil {
		return true
	}
	return (t.Public || !l.publicOnly) && l.hasName(name, t.Port)
}

// HasName reports whether an entry matches a name, so that the node has to remember the name's addresses.
func (l *List) HasName(name string) bool { return l != nil && l.hasName(name, 0) }

func (l *List) hasName(name string, port uint16) bool {
	name = strings.TrimSuffix(name, ".")
	return slices.ContainsFunc(l.entries, func(e Entry) bool { return e.hasName(name) && e.hasPort(port) })
}

// Resolves reports whether a task may look up a name outside the swarm. A list with the whole internet allows all
// names. Other subnets allow none, because a query alone can carry data to the owner of a domain.
func (l *List) Resolves(name string) bool {
	isInternet := func(e Entry) bool { return e.isPublic() || e.Subnet.Bits() == 0 }
	return l == nil || slices.ContainsFunc(l.entries, isInternet) || l.HasName(name)
}
