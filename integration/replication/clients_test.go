package replication

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// commit is one that the service has acknowledged.
type commit struct {
	Process, Node string
	// Found is the counter with which the process started.
	Found, Counter uint64
	sent, answered time.Time
}

// clients commit through the published port of each node, from that node's own machine: so some of them are on each
// side of a partition.
type clients struct {
	mu      sync.Mutex
	commits []commit // in the order of their answers
}

// startClients starts two clients on each machine, until the test ends. One of them keeps its connection.
func (s *swarm) startClients() *clients { return s.startClientsEvery(100 * time.Millisecond) }

// startClientsEvery is startClients with the time that each client waits between its commits.
func (s *swarm) startClientsEvery(pause time.Duration) *clients {
	c := &clients{}
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)
	for i := range 2 * nodes {
		transport := &http.Transport{DisableKeepAlives: i >= nodes,
			DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				return s.Dial(ctx, i%nodes+1, network, addr)
			}}
		running.Go(func() {
			defer transport.CloseIdleConnections()
			for ctxtime.Sleep(s.t.Context(), pause) == nil {
				c.commit(&http.Client{Transport: transport, Timeout: 3 * time.Second})
			}
		})
	}
	return c
}

func (c *clients) commit(h *http.Client) {
	next := commit{sent: time.Now()}
	response, err := h.Post(fmt.Sprintf("http://127.0.0.1:%d/commit", port), "", nil)
	if err != nil {
		return
	}
	defer response.Body.Close()
	if json.NewDecoder(response.Body).Decode(&next) == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		next.answered = time.Now()
		c.commits = append(c.commits, next)
	}
}

func (c *clients) history() history {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.commits)
}

// history is commits in the order of their answers.
type history []commit

// highest returns the highest counter that the last process on a node had acknowledged at a time.
func (h history) highest(node string, at time.Time) (counter uint64) {
	var process string
	for _, c := range h {
		if c.Node == node && c.answered.Before(at) {
			if c.Process != process {
				process, counter = c.Process, 0
			}
			counter = max(counter, c.Counter)
		}
	}
	return counter
}

// elsewhere returns the first commit after a time that another node has acknowledged.
func (h history) elsewhere(node string, after time.Time) (commit, error) {
	if i := slices.IndexFunc(h, func(c commit) bool { return c.Node != node && c.sent.After(after) }); i >= 0 {
		return h[i], nil
	}
	return commit{}, fmt.Errorf("no other node than %s has answered", node)
}

// lostBefore returns the time from the last commit that a node's successor has to the last that the node has
// acknowledged. next is a commit of the successor.
func (h history) lostBefore(next commit, node string) time.Duration {
	var kept, last time.Time
	for _, c := range slices.Backward(h) {
		if c.Node != node || c.sent.After(next.answered) {
			continue
		}
		kept = c.answered
		if last.IsZero() {
			last = c.answered
		}
		if c.Counter <= next.Found {
			break
		}
	}
	return last.Sub(kept)
}

// check returns an error if clients have reached two writers, or if a process has started without a commit of the one
// before. That is allowed only with one of the counters of restored snapshots. It returns how often that happened.
func (h history) check(restored []uint64) (losses int, _ error) {
	var firsts []commit // of each process
	highest := map[string]uint64{}
	for _, c := range h {
		i := slices.IndexFunc(firsts, func(first commit) bool { return first.Process == c.Process })
		if i < 0 {
			firsts = append(firsts, c)
		} else if i+1 < len(firsts) && c.sent.After(firsts[i+1].answered) {
			return 0, fmt.Errorf("two writers: %s answers a request of %s, after %s has answered at %s", c.Node,
				c.sent.Format(time.StampMilli), firsts[i+1].Node, firsts[i+1].answered.Format(time.StampMilli))
		}
		highest[c.Process] = max(highest[c.Process], c.Counter)
	}
	for i := 1; i < len(firsts); i++ {
		before, next := firsts[i-1], firsts[i]
		if next.Found >= highest[before.Process] {
			continue
		}
		losses++
		if !slices.Contains(restored, next.Found) {
			return 0, fmt.Errorf("%s has acknowledged %d, but at %s %s starts with %d; restored snapshots have %v",
				before.Node, highest[before.Process], next.answered.Format(time.StampMilli), next.Node, next.Found,
				restored)
		}
	}
	return losses, nil
}

// TestHistory makes sure that the check can fail.
func TestHistory(t *testing.T) {
	at := func(sent, answered int64, process string, found, counter uint64) commit {
		return commit{Process: process, Found: found, Counter: counter, sent: time.Unix(sent, 0),
			answered: time.Unix(answered, 0)}
	}
	for name, c := range map[string]struct {
		history history
		ok      bool
	}{
		"a move":           {history{at(1, 2, "a", 0, 9), at(3, 4, "b", 9, 10)}, true},
		"a late answer":    {history{at(1, 2, "a", 0, 8), at(3, 4, "b", 9, 10), at(2, 5, "a", 0, 9)}, true},
		"a failover":       {history{at(1, 2, "a", 0, 9), at(3, 4, "b", 5, 6)}, true},
		"a lost commit":    {history{at(1, 2, "a", 0, 9), at(3, 4, "b", 8, 9)}, false},
		"an empty volume":  {history{at(1, 2, "a", 0, 9), at(3, 4, "b", 0, 1)}, false},
		"a second writer ": {history{at(1, 2, "a", 0, 9), at(3, 4, "b", 5, 6), at(5, 6, "a", 0, 10)}, false},
	} {
		if _, err := c.history.check([]uint64{5}); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLostBefore(t *testing.T) {
	at := func(second int64, node string, counter uint64) commit {
		return commit{Node: node, Counter: counter, sent: time.Unix(second, 0), answered: time.Unix(second, 0)}
	}
	h := history{at(1, "a", 1), at(2, "a", 2), at(5, "a", 3), at(20, "b", 2), at(90, "a", 9)}
	for found, want := range map[uint64]time.Duration{1: 4 * time.Second, 2: 3 * time.Second, 3: 0, 4: 0} {
		next := h[3]
		next.Found = found
		if got := h.lostBefore(next, "a"); got != want {
			t.Errorf("with %d rows, %v are lost, want %v", found, got, want)
		}
	}
}
