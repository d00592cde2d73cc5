package dnszone

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// maxSteps is enough to take a host over, replace its addresses, and read the result.
	maxSteps = 6
	// maxRejections is the number of rejected hosts after which the remaining hosts are no longer tried one by one.
	maxRejections = 5
)

// updateZone reads the records of hosts and changes them, until they are as they should be or have a problem. All
// hosts share their requests, so that a failover takes hardly longer for a hundred than for one.
func (t *term) updateZone(ctx context.Context, swarmID, zone string, hosts []*host) {
	p := t.provider
	for left := maxSteps; ; left-- {
		var names []string
		for _, h := range hosts {
			names = append(names, h.name, ownerName(h.name))
		}
		found, err := p.lookup(ctx, zone, names, keptKinds)
		byName := map[string][]record{}
		for _, r := range found {
			byName[r.name] = append(byName[r.name], r)
		}
		remove, add := map[*host][]record{}, map[*host][]record{}
		hosts = slices.DeleteFunc(hosts, func(h *host) (done bool) {
			if err != nil {
				h.fail(err)
				return true
			}
			has := holdingsOf(swarmID, h.name, slices.Concat(byName[h.name], byName[ownerName(h.name)]))
			s := has.next(h.entries)
			h.Addresses = addressesOf(has.own)
			switch {
			case h.Problem != "": // its last step has failed
			case s.remove == nil && s.add == nil:
				h.setProblem(s.problem, "")
				if h.Problem == "" {
					text, command := h.entries.problem()
					h.setProblem(reason.Public(text), command)
				}
			case left == 0:
				h.setProblem(reason.Public("the DNS provider accepts changes, but does not show them: check the "+
					"key's rights and views"), "")
			default:
				remove[h], add[h] = s.remove, s.add
				return false
			}
			return true
		})
		if len(hosts) == 0 {
			return
		}
		// A leader that was suspended may not know its successor yet, and would undo its changes.
		if err := t.Verify(ctx); err != nil {
			for _, h := range hosts {
				h.fail(err)
			}
			return
		}
		// Removals go first, and by themselves: they must not wait for additions, or fail with them.
		together(hosts, remove, func(records []record) error { return p.remove(ctx, zone, records) })
		together(hosts, add, func(records []record) error { return p.add(ctx, zone, records) })
	}
}

// keptKinds returns the types of the records that a Keeper has at a host, or at its ownerName.
func keptKinds(name string) []string {
	if strings.HasPrefix(name, "_") {
		return []string{"TXT"}
	}
	return []string{"A", "AAAA"}
}

// together sends the changes of many hosts in few requests, and never splits one host's changes. If the provider
// rejects a request, its hosts are tried one by one, so that one bad host does not hold up the others.
func together(hosts []*host, changes map[*host][]record, send func([]record) error) {
	var outage error
	rejections := 0
	var try func(part []*host)
	try = func(part []*host) {
		var records []record
		for _, h := range part {
			records = append(records, changes[h]...)
		}
		err := outage
		if err == nil {
			err = send(records)
		}
		switch rejected := errors.Is(err, errRejected); {
		case err == nil:
			return
		case rejected && outage == nil && len(part) > 1:
			for one := range slices.Chunk(part, 1) {
				try(one)
			}
			return
		case !rejected || rejections == maxRejections:
			outage = err
		}
		rejections++
		for _, h := range part {
			h.fail(err)
		}
	}
	var part []*host
	size := 0
	for _, h := range hosts {
		n := len(changes[h])
		if size+n > maxChanges {
			try(part)
			part, size = nil, 0
		}
		if n > 0 {
			part = append(part, h)
			size += n
		}
	}
	try(part)
}
