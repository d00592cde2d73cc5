package swarmtest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
)

// writeEvery is how often clients write to each volume and directory.
const writeEvery = 100 * time.Millisecond

// Write is the content of a volume or directory. It is zero for an empty one.
type Write struct {
	Time time.Time
	// Origin names the first write to these files. It stays through moves and restores, so it tells them from others.
	Origin string
	// Schema is the version of the last migration that has changed these files, if any.
	Schema string
}

func (w *world) formatWrite(x Write) string {
	if x == (Write{}) {
		return ""
	}

	content := fmt.Sprint(x.Time.Sub(w.history.began), " since ", x.Origin)
	if x.Schema != "" {
		content += " with schema " + x.Schema
	}
	return content
}

func (w *world) parseWrite(content string) Write {
	content, schema, _ := strings.Cut(content, " with schema ")
	at, origin, _ := strings.Cut(content, " since ")
	sinceStart, err := time.ParseDuration(at)
	if err != nil {
		return Write{}
	}
	return Write{Time: w.history.began.Add(sinceStart), Origin: origin, Schema: schema}
}

// Writers returns the nodes on which a client could reach a running task that writes to a volume or directory. Each
// node may have clients of its own, so a cut network does not count, and only a dead agent or the fence does.
func (s *Swarm) Writers(source string) (nodes []*Node) {
	for _, c := range s.reachable() {
		writes := slices.ContainsFunc(c.Mounts, func(m Mount) bool { return m.Source == source && m.isWritten })
		if writes && !slices.Contains(nodes, c.Node) {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// reachable returns the containers that clients can reach.
func (s *Swarm) reachable() (all []Container) {
	for _, n := range s.Nodes {
		a := n.agent.Load()
		if a == nil {
			continue
		}
		for task, c := range n.engine.running() {
			if !a.volumes.Fence.Fenced(task) {
				all = append(all, c)
			}
		}
	}
	return all
}

// clients write to the tasks of a swarm, and check that no volume has two writers or goes back without a failover.
type clients struct {
	*Swarm
	last map[volumeKey]lastWrite
	// perNode has the sources that have their own files on each node.
	perNode map[string]bool
}

// volumeKey identifies a volume or directory. node is nil for a volume that exists once in the swarm.
type volumeKey struct {
	source string
	node   *Node
}

// lastWrite is the last acknowledged write to a volume.
type lastWrite struct {
	Write
	node      *Node
	failovers int // of the volume until then
}

// keepWriting writes the time to each mount that a client can reach, until ctx ends or a rule is broken.
func (s *Swarm) keepWriting(ctx context.Context) {
	c := clients{Swarm: s, last: map[volumeKey]lastWrite{}, perNode: map[string]bool{}}
	for range ctxtime.Ticks(ctx, writeEvery) {
		if err := c.writeAll(); err != nil {
			s.Errorf("%v", err)
			return
		}
	}
}

func (c clients) writeAll() error {
	containers := c.reachable()
	for _, container := range containers {
		for _, m := range container.Mounts {
			c.perNode[m.Source] = c.perNode[m.Source] || m.isOfNode
		}
	}

	writers := map[volumeKey]*Node{}
	for _, container := range containers {
		for _, m := range container.Mounts {
			if !m.isWritten {
				continue
			}

			key := volumeKey{source: m.Source}
			if c.perNode[m.Source] {
				key.node = container.Node
			}
			if other := writers[key]; other != nil && other != container.Node {
				return fmt.Errorf("volume %s has writers on %v and %v", m.Source, other, container.Node)
			}
			writers[key] = container.Node

			if err := c.write(container, m, key); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c clients) write(container Container, m Mount, key volumeKey) error {
	n := container.Node
	if n.disk.isPaused(container.Mounts) {
		return nil
	}

	var found Write
	next := lastWrite{Time: time.Now(), node: n, failovers: c.Failovers(m.Source)}
	written := n.disk.write(m.Source, func(old string) string {
		found = c.parseWrite(old)
		next.Origin = cmp.Or(found.Origin, fmt.Sprintf("%v in %s on %s", time.Since(c.history.began), m.Source, n))
		next.Schema = cmp.Or(argument(container.Task, "migrate"), found.Schema)
		return c.formatWrite(next.Write)
	})
	if !written {
		return nil
	}

	last := c.last[key]
	c.last[key] = next
	if n != last.node {
		n.note("writes to %s, which has the write of %q", m.Source, c.formatWrite(found))
	}
	if watch := c.watchWrites.Load(); watch != nil {
		(*watch)(container, m, found, next.Write)
	}

	wentBack := last.node != nil && (!found.Time.Equal(last.Time) || found.Origin != last.Origin)
	if wentBack && next.failovers == last.failovers {
		return fmt.Errorf("volume %s has gone back from %q to %q without a failover", m.Source,
			c.formatWrite(last.Write), c.formatWrite(found))
	}
	return nil
}

// WatchWrites has watch called after each write to a task of this swarm, or of one that is recovered from it.
func (s *Swarm) WatchWrites(watch func(c Container, m Mount, found, written Write)) {
	s.watchWrites.Store(&watch)
}
