package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/internal/volume/seed"
	"github.com/meshswarm/meshswarm/raft/state"
)

// A volume that starts with files may have several copies in the engine; package seed explains why. This file finds
// them, and guards their records.

const (
	// seedsDir, in the data directory, has the records. It outlives the node's membership, as the volumes do.
	seedsDir = "seeds"
	// labelCopy has a random text, which ties a volume to its record.
	labelCopy = "meshswarm.copy"
	// labelSeedVersion is on a volume that was moved or restored, and has the version of its seed at that time.
	labelSeedVersion = "meshswarm.seed-version"
)

// copySuffix ends the name of a copy if the volume's own name was taken.
var copySuffix = regexp.MustCompile(`\.(copy|fork)-[0-9a-z]{8}$`)

// copyGuard coordinates the work on copies.
type copyGuard struct {
	mu sync.Mutex
	// locks has a channel for each volume that is locked. It is closed at the unlock.
	locks map[seed.Key]chan struct{}
	// claims has the ID of the last task that got each copy, whose container may not exist yet.
	claims map[string]string
	// nextLook is when a copy that is in use may be examined again.
	nextLook map[string]time.Time
}

func newCopyGuard() *copyGuard {
	return &copyGuard{
		locks: map[seed.Key]chan struct{}{}, claims: map[string]string{}, nextLook: map[string]time.Time{},
	}
}

// tryLock locks all of the volumes, or else returns a channel that is closed when it is worth trying again.
func (g *copyGuard) tryLock(keys ...seed.Key) (busy <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, key := range keys {
		if held := g.locks[key]; held != nil {
			return held
		}
	}
	for _, key := range keys {
		g.locks[key] = make(chan struct{})
	}
	return nil
}

func (g *copyGuard) lock(ctx context.Context, keys ...seed.Key) error {
	for busy := g.tryLock(keys...); busy != nil; busy = g.tryLock(keys...) {
		select {
		case <-busy:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (g *copyGuard) unlock(keys ...seed.Key) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, key := range keys {
		if held := g.locks[key]; held != nil {
			close(held)
			delete(g.locks, key)
		}
	}
}

func (g *copyGuard) claim(volume, taskID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.claims[volume] = taskID
}

func (g *copyGuard) isClaimed(volume string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.claims[volume] != ""
}

func (g *copyGuard) release(taskID string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.claims, func(_, id string) bool { return id == taskID })
}

// lookPause is how many times as long as a look at a copy has taken the node waits before the next routine one.
const lookPause = 50

func (g *copyGuard) noteLook(volume string, began time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.nextLook, func(_ string, at time.Time) bool { return at.Before(began) })
	g.nextLook[volume] = time.Now().Add(lookPause * time.Since(began))
}

func (g *copyGuard) isLookDue(volume string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !time.Now().Before(g.nextLook[volume])
}

// inventory is the engine's volumes at one moment, under the engine's names.
type inventory struct {
	volumes []*volume.Volume
	users   map[string][]volumeUser
	// copies has the volumes that started with files, including forks.
	copies map[string]*seed.Copy
}

func (e *Executor) inventory(ctx context.Context) (*inventory, error) {
	recorded, err := e.seeds.Volumes()
	if err != nil {
		return nil, err
	}
	inv := &inventory{copies: map[string]*seed.Copy{}}
	if inv.volumes, inv.users, err = e.engineVolumes(ctx); err != nil {
		return nil, err
	}
	for _, v := range inv.volumes {
		var c *seed.Copy
		if recorded[v.Name] {
			if c, err = e.seeds.Copy(v.Name, v.Labels); err != nil {
				return nil, err
			}
		}
		if key, isCopy := keyOf(v); c == nil && isCopy && !e.foreign(v) {
			c = foreignCopy(v, key)
		}
		if c != nil {
			inv.add(c)
		}
	}
	return inv, nil
}

// keyOf tells by its labels what a volume without a record is a copy of.
func keyOf(v *volume.Volume) (key seed.Key, isCopy bool) {
	if at := v.Labels[labelKeptAt]; at != "" && state.IsKept(v.Name) {
		slot, _ := strconv.Atoi(v.Labels[state.LabelSlot])
		renewal := state.Renewal(v.Labels)
		return seed.Key{Service: v.Labels[state.LabelService], Slot: slot, Path: at, Renewal: renewal}, true
	}
	return seed.Key{Name: copySuffix.ReplaceAllString(v.Name, "")}, v.Labels[state.LabelSeeded] != ""
}

// foreignCopy describes a volume of which the node has no record.
func foreignCopy(v *volume.Volume, key seed.Key) *seed.Copy {
	c := &seed.Copy{
		Volume: v.Name, Labels: v.Labels, Of: key, Foreign: true, Unknown: true, Used: true,
		Service: v.Labels[state.LabelService], Slot: key.Slot, Target: key.Path,
	}
	// An unnamed volume that has just arrived replaces what the slot has left here earlier.
	if created := createdAt(v); key.Name == "" && !created.IsZero() {
		c.Started = created.UnixNano()
	}
	return c
}

// createdAt returns the zero time if the engine does not tell.
func createdAt(v *volume.Volume) time.Time {
	created, _ := time.Parse(time.RFC3339, v.CreatedAt)
	return created.UTC()
}

func (inv *inventory) add(c *seed.Copy) {
	c.Running = slices.ContainsFunc(inv.users[c.Volume], func(u volumeUser) bool { return u.works })
	inv.copies[c.Volume] = c
}

// volume returns the engine's volume with a name, or nil.
func (inv *inventory) volume(name string) *volume.Volume {
	if i := slices.IndexFunc(inv.volumes, func(v *volume.Volume) bool { return v.Name == name }); i >= 0 {
		return inv.volumes[i]
	}
	return nil
}

// sorted returns all copies by their names.
func (inv *inventory) sorted() seed.Copies {
	return slices.SortedFunc(maps.Values(inv.copies), func(a, b *seed.Copy) int {
		return cmp.Compare(a.Volume, b.Volume)
	})
}

// of returns the copies of a volume, without its forks.
func (inv *inventory) of(key seed.Key) seed.Copies {
	return slices.DeleteFunc(inv.sorted(), func(c *seed.Copy) bool { return c.Of != key || c.Fork != "" })
}

// publicName returns the name by which the swarm knows a copy, or "" if another copy stands for its volume.
func (inv *inventory) publicName(c *seed.Copy) string {
	switch {
	case c.Fork != "":
		return c.Fork
	case c != inv.of(c.Of).Current():
		return ""
	}
	return cmp.Or(c.Of.Name, c.Volume)
}

// named returns the copy that the swarm knows by a name, or nil.
func (inv *inventory) named(name string) *seed.Copy {
	for _, c := range inv.sorted() {
		mayHaveName := name == c.Volume || name == c.Of.Name || name == c.Fork
		if mayHaveName && inv.publicName(c) == name {
			return c
		}
	}
	return nil
}

// mayBeCopy reports cheaply whether a name, of the engine or of the swarm, may belong to a recorded copy.
func (e *Executor) mayBeCopy(name string) (bool, error) {
	recorded, err := e.seeds.Volumes()
	base := copySuffix.ReplaceAllString(name, "")
	for volume := range recorded {
		if copySuffix.ReplaceAllString(volume, "") == base {
			return true, nil
		}
	}
	return false, err
}

// withCopies calls do with the volumes locked, and with an inventory in which their copies are settled.
func (e *Executor) withCopies(ctx context.Context, keys []seed.Key, do func(*inventory) error) error {
	if err := e.copies.lock(ctx, keys...); err != nil {
		return err
	}
	defer e.volumesChanged()
	defer e.copies.unlock(keys...)
	inv, err := e.inventory(ctx)
	if err != nil {
		return err
	}
	for _, key := range keys {
		if err := e.settle(ctx, inv, key); err != nil {
			return err
		}
	}
	return do(inv)
}

// settleTimeout bounds the routine look, for which the node's report waits.
const settleTimeout = time.Minute

// settledInventory is the routine look at all copies. It leaves out those that a task is busy with.
func (e *Executor) settledInventory(ctx context.Context) (*inventory, error) {
	inv, err := e.inventory(ctx)
	if err != nil {
		return nil, err
	}
	var locked []seed.Key
	for _, c := range inv.sorted() {
		if e.needsSettling(inv, c) && e.copies.tryLock(c.Of) == nil {
			locked = append(locked, c.Of)
		}
	}
	if len(locked) == 0 {
		return inv, nil
	}
	if inv, err = e.inventory(ctx); err != nil {
		e.copies.unlock(locked...)
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, key := range locked {
		if err := e.settle(ctx, inv, key); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			e.log.Warn("examine a volume that started with files", "volume", describeKey(key), "err", err)
		}
		e.copies.unlock(key)
	}
	return inv, nil
}

func describeKey(key seed.Key) string {
	return cmp.Or(key.Name, fmt.Sprintf("%s of %s.%d", key.Path, key.Service, key.Slot))
}
