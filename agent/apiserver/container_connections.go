package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/state"
)

// connectionsFile is the file in the data directory that maps container IDs to their connection.
const connectionsFile = "connections.json"

// connection records the networks of a container that were changed after it was created. It overrides the container's
// state.LabelAttached, because no engine can change a label.
type connection struct {
	Attached state.AttachedContainer `json:"Attached"`
	// FirstID is the original ID of a container that had to be recreated (network_connect.go), which clients keep
	// using. Mode is its original network mode.
	FirstID string `json:"FirstID,omitempty"`
	Mode    string `json:"Mode,omitempty"`
	// Swarm is set for a container that does not start in a sandbox, and so joins the swarm's networks after each
	// start. It is the ID of that swarm.
	Swarm string `json:"Swarm,omitempty"`
}

// connections stores the connection records of this node's containers.
type connections struct {
	dir string // the data directory; without one, nothing is stored
	log *slog.Logger
	// changing has a token while a request changes the networks of a container.
	changing chan struct{}

	mu  sync.Mutex
	all map[string]connection // replaced, never changed; nil until the file is read
}

func (c *connections) lock(ctx context.Context) error {
	select {
	case c.changing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *connections) unlock() { <-c.changing }

// connected returns the connections by the engine's IDs. The caller must not change them.
func (c *connections) connected() map[string]connection {
	c.mu.Lock()
	all := c.all
	c.mu.Unlock()
	if all != nil || c.dir == "" {
		return all
	}
	all = map[string]connection{}
	data, err := os.ReadFile(filepath.Join(c.dir, connectionsFile))
	if err == nil {
		err = json.Unmarshal(data, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Error("containers are back in the networks that they were created with", "err", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = all
	}
	return c.all
}

// storeConnection stores a container's connection, and drops the records of containers that are gone.
func (c *connections) storeConnection(id string, conn connection, gone func(id string) bool) error {
	all := map[string]connection{}
	maps.Copy(all, c.connected())
	maps.DeleteFunc(all, func(id string, _ connection) bool { return gone(id) })
	all[id] = conn
	if c.dir != "" {
		data, err := json.Marshal(all)
		if err == nil {
			err = durable.WriteFile(filepath.Join(c.dir, connectionsFile), data)
		}
		if err != nil {
			return fmt.Errorf("store the container's networks: %w", err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = all
	return nil
}

// connectionOf returns the current networks of a container that is attached to the swarm's networks, from all or else
// from its labels; false for other containers. The caller must not modify the result's slices.
func connectionOf(all map[string]connection, id string, labels map[string]string) (c connection, ok bool) {
	if c, ok = all[id]; ok {
		return c, true
	}
	note, ok := labels[state.LabelAttached]
	return c, ok && json.Unmarshal([]byte(note), &c.Attached) == nil
}

// engineID returns the engine's ID for a container's first ID, also in its short form. Other names stay as they are.
func (c *connections) engineID(name string) string {
	for id, conn := range c.connected() {
		if len(name) >= hostnameLen && strings.HasPrefix(conn.FirstID, name) {
			return id
		}
	}
	return name
}

// resolveFirstIDs replaces containers' first IDs in a request's path and parameters.
func (c *connections) resolveFirstIDs(r *http.Request, path string) (*http.Request, string) {
	all := c.connected()
	if len(all) == 0 {
		return r, path
	}
	r = r.Clone(r.Context())
	if segs := segments(path); segs[0] == "containers" && len(segs) > 1 {
		prefix := strings.TrimSuffix(r.URL.Path, path)
		segs[1] = c.engineID(segs[1])
		path = "/" + strings.Join(segs, "/")
		r.URL.Path, r.URL.RawPath = prefix+path, ""
	}
	for id, conn := range all {
		if conn.FirstID != "" {
			r.URL.RawQuery = strings.NewReplacer(conn.FirstID, id, conn.FirstID[:min(hostnameLen, len(conn.FirstID))],
				id).
				Replace(r.URL.RawQuery)
		}
	}
	return r, path
}

// showFirstIDs puts containers' first IDs into an event of the engine.
func (c *connections) showFirstIDs(event []byte) []byte {
	for id, conn := range c.connected() {
		if conn.FirstID != "" {
			event = bytes.ReplaceAll(event, []byte(id), []byte(conn.FirstID))
		}
	}
	return event
}
