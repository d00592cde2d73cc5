package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/errdefs"
	"github.com/docker/docker/pkg/stringid"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// containerTable holds the engine's containers. It finds them, stores and reports their changes, and lets the other
// parts wait for a change.
type containerTable struct {
	runtimes *runtimes
	events   *eventLog
	log      *slog.Logger

	// mu also guards the containers themselves, so that a part can find one, check its state and change it in one step.
	mu  sync.Mutex
	all map[string]*ctr
	// noneRuns is set from when anyRuns has found that, until the next change.
	noneRuns bool
	// base ends with Engine.Run, and is nil before that.
	base context.Context
}

// load reads the containers of earlier runs.
func (t *containerTable) load(store *imageStore) error {
	entries, err := os.ReadDir(t.runtimes.dir.path("c"))
	if err != nil {
		return err
	}
	for _, entry := range entries {
		c := &ctr{dir: t.runtimes.dir.path("c", entry.Name()), changed: make(chan struct{})}
		if err := c.read(); err != nil {
			c.record = record{ID: entry.Name()}
			if err := t.discard(c, err); err != nil {
				t.log.Error("clean up "+c.dir, "err", err)
			}
			continue
		}
		c.removeLeftovers()
		t.undoInterruptedStart(c)
		if c.imageInUse, err = store.useFor(c); err != nil {
			t.log.Warn("the image of a container is gone", "container", c.Name, "err", err)
			c.imageInUse = func() {}
		}
		t.all[c.ID] = c
	}
	return nil
}

// undoInterruptedStart handles a start that an earlier engine has recorded, but that no shim has served because the
// engine was killed. A new container becomes "created" again, so that its client can repeat the start. One that has run
// before, or that only its end would remove, ends as soon as the engine follows it.
func (t *containerTable) undoInterruptedStart(c *ctr) {
	wasStarting := c.Running && c.Pid == 0
	if !wasStarting || !shim.CancelStart(c.dir) {
		return
	}
	if c.Started.IsZero() && !c.HostConfig.AutoRemove {
		t.change(c, func() { c.Running = false })
	}
}

// discard kills a container whose record could not be read, because its task is replaced and its data must not have two
// writers. reason is the error of reading. A directory with a damaged record is kept, unless its task had already
// ended, as after a loss of power. A directory without any record is from a creation, a removal, a copy or a build that
// did not finish, and is removed.
func (t *containerTable) discard(c *ctr, reason error) error {
	isDeadTask := exists(filepath.Join(c.dir, disposableFile)) && !shim.Alive(c.dir)
	endShim(c.dir)
	err := t.runtimes.endNative(c)
	if len(c.ID) == 12 {
		t.runtimes.deleteGVisor(c)
	}
	switch path := filepath.Join(c.dir, containerFile); {
	case isDeadTask && !errors.Is(reason, fs.ErrNotExist):
		t.log.Info("remove an ended task's container, whose record is damaged", "container", c.ID, "err", reason)
	case !errors.Is(reason, fs.ErrNotExist):
		t.log.Error("read "+path, "err", reason)
		return errors.Join(err, jsonfile.SetAside(path))
	case exists(path + jsonfile.Damaged):
		return err
	}
	return errors.Join(err, userns.RemoveAll(c.dir))
}

// volumeUsers returns the IDs of the containers that mount each volume. Nothing runs yet.
func (t *containerTable) volumeUsers() map[string][]string {
	users := map[string][]string{}
	for id, c := range t.all {
		for _, m := range c.Mounts {
			if m.Name != "" && !slices.Contains(users[m.Name], id) {
				users[m.Name] = append(users[m.Name], id)
			}
		}
	}
	return users
}

// add gives the container its name, and stores it.
func (t *containerTable) add(c *ctr, name string) error {
	name = strings.TrimPrefix(name, "/")
	t.mu.Lock()
	defer t.mu.Unlock()
	if name == "" {
		name = "c-" + stringid.TruncateID(c.ID)
	}
	if !validName.MatchString(name) {
		//lint:ignore ST1005 Docker's text
		return errdefs.InvalidParameter(fmt.Errorf(
			"Invalid container name (%s), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed", name))
	}
	if other := t.namedLocked(name); other != nil {
		//lint:ignore ST1005 Docker's text
		return errdefs.Conflict(fmt.Errorf("Conflict. The container name %q is already in use by container "+
			"%q. You have to remove (or rename) that container to be able to reuse that name.", "/"+name, other.ID))
	}
	c.Name, c.guesses = name, t.guessesLocked(c)
	if err := c.save(); err != nil {
		return err
	}
	t.all[c.ID] = c
	return nil
}

// find returns a container by its name, its ID, or the beginning of its ID.
func (t *containerTable) find(name string) (*ctr, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.findLocked(name)
}

func (t *containerTable) findLocked(name string) (*ctr, error) {
	name = strings.TrimPrefix(name, "/")
	if c := cmp.Or(t.all[name], t.namedLocked(name)); c != nil {
		return c, nil
	}
	var found *ctr
	for id, c := range t.all {
		if name != "" && strings.HasPrefix(id, name) {
			if found != nil {
				return nil, errdefs.InvalidParameter(fmt.Errorf("multiple IDs found with provided prefix: %s", name))
			}
			found = c
		}
	}
	if found == nil {
		//lint:ignore ST1005 Docker's text
		return nil, errdefs.NotFound(fmt.Errorf("No such container: %s", name))
	}
	return found, nil
}

func (t *containerTable) namedLocked(name string) *ctr {
	for _, c := range t.all {
		if c.Name == name {
			return c
		}
	}
	return nil
}

// current returns a copy of a container's record.
func (t *containerTable) current(c *ctr) record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return c.record
}

// nativePid returns the first process of a container that runs in the machine's kernel, else 0.
func (t *containerTable) nativePid(c *ctr) int {
	s, err := c.lastSpec()
	if now := t.current(c); err == nil && s.Native != nil && now.Running {
		return now.Pid
	}
	return 0
}

// change calls f with mu held, and stores what it has changed.
func (t *containerTable) change(c *ctr, f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	t.changeLocked(c)
}

// changeLocked stores a change and wakes up those that wait for one.
func (t *containerTable) changeLocked(c *ctr) {
	t.noneRuns = false
	if !c.removed {
		if err := c.save(); err != nil {
			t.log.Warn("store what is known of a container", "container", c.Name, "err", err)
		}
	}
	close(c.changed)
	c.changed = make(chan struct{})
}

// emit reports what has happened to a container.
func (t *containerTable) emit(c *ctr, action events.Action, more map[string]string) {
	attributes := map[string]string{"name": t.current(c).Name, "image": c.Config.Image}
	maps.Copy(attributes, c.Config.Labels)
	maps.Copy(attributes, more)
	t.events.add(events.ContainerEventType, action, c.ID, attributes)
}

// errStopping ends a wait when Run ends, because nothing follows the containers after that.
var errStopping = errdefs.Unavailable(errors.New("the built-in container engine is stopping"))

// await calls done after each change of the container, until it returns true. done is called with mu held.
func (t *containerTable) await(ctx context.Context, c *ctr, done func() (bool, error)) error {
	for {
		t.mu.Lock()
		over, err := done()
		changed, base := c.changed, cmp.Or(t.base, context.Background())
		t.mu.Unlock()
		if over || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-base.Done():
			return errStopping
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitProcess waits while a container is starting, and has no process yet.
func (t *containerTable) awaitProcess(ctx context.Context, c *ctr) error {
	return t.await(ctx, c, func() (bool, error) { return c.Pid != 0 || !c.Running, nil })
}

func (t *containerTable) awaitEnd(ctx context.Context, c *ctr) error {
	return t.await(ctx, c, func() (bool, error) { return !c.Running, nil })
}

// writtenSince reports whether a container that can write to a volume has been running at any moment since a time.
func (t *containerTable) writtenSince(volume string, since time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.all {
		if (c.Running || c.Exit.Finished.After(since)) &&
			slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == volume && m.RW }) {
			return true
		}
	}
	return false
}
