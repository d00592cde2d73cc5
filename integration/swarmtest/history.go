package swarmtest

import (
	"flag"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
)

var withLogs = flag.Bool("swarm.log", false, "add the nodes' logs to a swarm's history, and always print it")

// history is what has happened in a swarm, with the times of its virtual clock.
type history struct {
	began time.Time

	mu   sync.Mutex
	text strings.Builder
}

// Write adds one line.
func (h *history) Write(line []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fmt.Fprintf(&h.text, "%8.3f %s", time.Since(h.began).Seconds(), line)
	return len(line), nil
}

// logger returns the logger of a node.
func (h *history) logger(node string) *slog.Logger {
	if !*withLogs {
		return slog.New(slog.DiscardHandler)
	}
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.String("on", node)
		}
		return a
	}
	return slog.New(slog.NewTextHandler(h, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: withoutTime}))
}

// print returns the history with the nodes' names instead of their IDs.
func (h *history) print(nodes []*Node) string {
	var names []string
	for _, n := range nodes {
		if n.ID != "" {
			names = append(names, n.ID, n.Name)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.NewReplacer(names...).Replace(h.text.String())
}
