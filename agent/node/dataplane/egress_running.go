package dataplane

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/egress"
)

const (
	// lookupTime limits the node's own look-up of a listed name.
	lookupTime = 5 * time.Second
	// maxResolvConf is how much of a task's resolv.conf is read. The task may write that file.
	maxResolvConf = 64 << 10
)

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
		if err := useNodeDNS(filepath.Join(e.dir(t.Task.ID), "resolv.conf"), servers); err != nil {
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
// answers. Only a task without a network of its own has them there. The file is mounted, so it changes in place.
func useNodeDNS(path string, servers []netip.AddrPort) error {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the task has no container yet
	}
	if err != nil {
		return err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxResolvConf))
	if err != nil {
		return err
	}
	var next strings.Builder
	for line := range strings.Lines(string(text)) {
		server, _ := netip.ParseAddr(strings.TrimSpace(strings.TrimPrefix(line, "nameserver ")))
		ofService := slices.ContainsFunc(servers, func(s netip.AddrPort) bool { return s.Addr() == server })
		if ofService && !server.IsLoopback() {
			line = "nameserver " + sandbox.DNSAddr + "\n"
		}
		next.WriteString(line)
	}
	if next.String() == string(text) {
		return nil
	}
	return os.WriteFile(path, []byte(next.String()), 0o644)
}
