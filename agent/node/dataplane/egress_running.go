package dataplane

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

// lookupTime limits the node's own look-up of a listed name.
const lookupTime = 5 * time.Second

// changeLocked gives a running task another list.
//
// The task may have cached the address of a newly listed name under an earlier agent, which had no reason to store it.
// The node therefore looks up such names itself, unless the task has name servers of its own.
func (e *egressLists) changeLocked(t state.AssignedTask, f *firewall.Filter, list *egress.List) {
	last := f.List()
	f.SetList(list)
	if list == nil {
		return
	}
	if servers, _ := upstreams(t); len(servers) > 0 {
		err := editResolvConf(e.dir(t.Task.ID), func(text string) string { return useNodeDNS(text, servers) })
		if err != nil {
			e.log.Warn("a task may bypass the node's DNS, which its egress list needs: restart the task",
				"task", t.Task.ID, "err", err)
		}
		return
	}
	for _, entry := range list.Entries() {
		isExact := entry.Name != "" && !strings.HasPrefix(entry.Name, "*")
		if isExact && last.Resolves(entry.Name) && !last.HasName(entry.Name) {
			if e.wanted == nil {
				e.wanted = map[string][]*firewall.Filter{}
			}
			e.wanted[entry.Name] = append(e.wanted[entry.Name], f)
			wakeup.Send(e.wake)
		}
	}
}

// run looks up the names that changeLocked wants, until ctx ends.
func (e *egressLists) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.wake:
		}
		e.mu.Lock()
		wanted := e.wanted
		e.wanted = nil
		e.mu.Unlock()
		for name, filters := range wanted {
			limited, cancel := context.WithTimeout(ctx, lookupTime)
			addrs, _ := e.lookUp(limited, "ip", name+".") // without an answer, the task's own look-ups remain
			cancel()
			for i, a := range addrs {
				addrs[i] = a.Unmap()
			}
			for _, f := range filters {
				f.Learn(name, addrs)
			}
		}
	}
}

// useNodeDNS replaces a service's name servers with the node's in a task's resolv.conf, because the node must see the
// answers. Only a task without a network of its own has them there.
func useNodeDNS(text string, servers []netip.AddrPort) string {
	var next strings.Builder
	for line := range strings.Lines(text) {
		server, _ := netip.ParseAddr(strings.TrimSpace(strings.TrimPrefix(line, "nameserver ")))
		ofService := slices.ContainsFunc(servers, func(s netip.AddrPort) bool { return s.Addr() == server })
		if ofService && !server.IsLoopback() {
			line = "nameserver " + sandbox.DNSAddr + "\n"
		}
		next.WriteString(line)
	}
	return next.String()
}
