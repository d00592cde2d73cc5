//go:build !race

package manager

import (
	"errors"
	"fmt"
	"testing"
)

// Managers that come back with new addresses, even with each other's, find each other as soon as one address of one of
// them is known: here each knows all, as if a user or the nodes had given them.
//
// Without the race detector: hashicorp/raft reads a follower's ID, which stays the same, while it writes its address.
//
//test:tags unraced
func TestManagersMove(t *testing.T) {
	t.Parallel()
	for name, addrs := range map[string][]string{
		"two exchanged":      {"10.99.0.1:2377", "10.99.0.3:2377", "10.99.0.2:2377"},
		"all exchanged":      {"10.99.0.2:2377", "10.99.0.3:2377", "10.99.0.1:2377"},
		"all new":            {"10.99.1.1:2377", "10.99.1.2:2377", "10.99.1.3:2377"},
		"one new, one other": {"10.99.0.1:2377", "10.99.0.3:2377", "10.99.1.3:2377"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestManagers(t, 3)
			c.want(manages, "node2", "node3")
			c.managed("node1", "node2", "node3")
			for _, w := range c.nodes {
				w.kill()
			}
			for i, w := range c.nodes {
				w.addr = addrs[i]
			}
			for _, w := range c.nodes {
				w.start()
			}
			c.managed("node1", "node2", "node3")
			c.eventually("the new addresses agreed on", func() error {
				m := c.leader()
				if m == nil {
					return errors.New("nobody leads")
				}
				for _, w := range c.nodes {
					if got, _ := m.raftAddr(w.id); got != w.addr {
						return fmt.Errorf("%s is at %s, not %s", w.id, got, w.addr)
					}
				}
				return nil
			})
		})
	}
}
