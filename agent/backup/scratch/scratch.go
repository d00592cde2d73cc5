// Package scratch is a node's part in `backup --verify`: it restores a database into volumes of its own, starts it
// there, and removes both. The leader sends the files (Send), so the node needs no key of the off-site store.
//
// The volumes stay incomplete in the sense of package disk: no task gets them, and the node removes them after a crash.
// A node runs one database at a time, and gives up when memory or disk space runs short.
package scratch

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

const (
	// A database needs minMemory, or its reservation. It is started if spareMemory is left beyond that, and stopped
	// when half of that is gone.
	minMemory, spareMemory = 256 << 20, 256 << 20
	// A tenth of the disk stays free, but at most maxSpareDisk. That is twice what snapshots leave free.
	maxSpareDisk = 4 << 30
	// maxDescription limits a verify.Database, with its secrets and configs, in bytes of JSON.
	maxDescription = 64 << 20

	pollEvery  = 500 * time.Millisecond
	retryEvery = 5 * time.Second
)

// Container is the container of a database, without a network.
type Container interface {
	// Create creates it with the volumes, and a limit of memory in bytes where the engine can enforce one.
	Create(ctx context.Context, volumes []mount.Mount, memory int64) error
	Start(ctx context.Context) error
	State(ctx context.Context) (*container.State, error)
	// Check runs its health check, and reports whether it has one.
	Check(ctx context.Context) (bool, error)
	Exec(ctx context.Context, command []string) error
	// Read returns the beginning of a file, and Changed its modification time. Both work before Start.
	Read(ctx context.Context, path string) ([]byte, error)
	Changed(ctx context.Context, path string) (time.Time, error)
	// Output returns its last lines.
	Output(ctx context.Context) string
	// Remove removes whatever Create has made.
	Remove(ctx context.Context) error
}

// Volumes takes the files of new volumes, which Close removes.
type Volumes interface {
	snapshot.Sink
	Close() error
}

// Room is what a node has left, in bytes. DiskSize is 0 if the node cannot measure the disk of its volumes.
type Room struct{ Memory, Disk, DiskSize int64 }

// Config is what a Starter needs.
type Config struct {
	// Prepare fetches the database's image.
	Prepare func(context.Context, verify.Database) (Container, error)
	// Create creates incomplete volumes. names maps those in the stream to the new ones.
	Create func(ctx context.Context, tag string, names map[string]string) (Volumes, error)
	Room   func() Room
	Logger *slog.Logger
}

// Starter starts databases on a node.
type Starter struct {
	cfg  Config
	busy sync.Mutex
}

// New returns a Starter.
func New(cfg Config) *Starter { return &Starter{cfg: cfg} }

// Serve answers api.RouteNodeRehearse. The body is a line with a verify.Database, and then a pass over its
// volumes.
func (s *Starter) Serve(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	limited := &io.LimitedReader{R: r.Body, N: maxDescription}
	body := bufio.NewReader(limited)
	line, err := body.ReadBytes('\n')
	var d verify.Database
	if err := cmp.Or(err, jsonbody.Unmarshal(line, &d)); err != nil {
		return fmt.Errorf("read the database's description: %w", err)
	}
	limited.N = math.MaxInt64 // the disk limits the files

	// Only after the end of the body does ctx end with the connection.
	outcome := s.Start(ctx, d, func(sink snapshot.Sink) error {
		if err := snapshot.Decode(body, sink); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, body)
		return err
	})
	_ = http.NewResponseController(w).EnableFullDuplex() // the body may be unread
	return json.NewEncoder(w).Encode(outcome)
}

// Start restores a database with fill, and starts it. When it returns, the container and the volumes are gone, or the
// node keeps trying to remove them.
func (s *Starter) Start(ctx context.Context, d verify.Database, fill verify.Fill) verify.Outcome {
	if !s.busy.TryLock() {
		return verify.Outcome{Declined: "another rehearsal is under way"}
	}
	defer s.busy.Unlock()
	err := s.start(ctx, d, fill)
	if f, ok := errors.AsType[failure](err); ok {
		return verify.Outcome{Failure: string(f)}
	} else if err != nil {
		return verify.Outcome{Declined: err.Error()}
	}
	return verify.Outcome{}
}

// failure is an error that the backup is to blame for. Any other error only keeps the node from finding out.
type failure string

func (f failure) Error() string { return string(f) }

func (s *Starter) start(ctx context.Context, d verify.Database, fill verify.Fill) (err error) {
	if _, err := memoryFor(d, s.cfg.Room()); err != nil {
		return err
	}
	c, err := s.cfg.Prepare(ctx, d)
	if err != nil {
		return err
	}
	memory, err := memoryFor(d, s.cfg.Room()) // the image has taken time and space
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { s.watchRoom(ctx, cancel) })
	defer func() {
		if err != nil {
			err = cmp.Or(context.Cause(ctx), err)
		}
		cancel(nil)
		watching.Wait()
	}()

	tag := "meshswarm-verify-" + strings.ToLower(rand.Text()[:12])
	names, mounts := scratchMounts(tag, d.Mounts)
	volumes, err := s.cfg.Create(ctx, tag, names)
	if err != nil {
		return err
	}
	defer volumes.Close() // the node repeats a removal that fails
	if err := fill(volumes); err != nil {
		return fmt.Errorf("restore its files: %w", err)
	}
	defer s.remove(ctx, c)
	if err := c.Create(ctx, mounts, memory); err != nil {
		return err
	}
	return run(ctx, d, c)
}

// remove removes a container, even if ctx has ended. If the engine keeps refusing, the node's next start does it.
func (s *Starter) remove(ctx context.Context, c Container) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for err := c.Remove(ctx); err != nil; err = c.Remove(ctx) {
		if ctxtime.Sleep(ctx, retryEvery) != nil {
			s.cfg.Logger.Warn("the container of a rehearsal stays until the node restarts", "err", err)
			return
		}
	}
}

// scratchMounts returns new names for the volumes of mounts, and the mounts with those names.
func scratchMounts(tag string, restored []mount.Mount) (names map[string]string, mounts []mount.Mount) {
	names = map[string]string{}
	for _, m := range restored {
		if names[m.Source] == "" {
			names[m.Source] = fmt.Sprint(tag, "-", len(names))
		}
		options := &mount.VolumeOptions{NoCopy: true}
		if m.VolumeOptions != nil {
			options.Subpath = m.VolumeOptions.Subpath
		}
		mounts = append(mounts, mount.Mount{
			Type: mount.TypeVolume, Source: names[m.Source], Target: m.Target, ReadOnly: m.ReadOnly,
			VolumeOptions: options,
		})
	}
	return names, mounts
}

func (r Room) spareDisk() int64 { return min(r.DiskSize/10, maxSpareDisk) }

// memoryFor returns the memory that a database may use, or an error if the node has no room for it.
func memoryFor(d verify.Database, room Room) (int64, error) {
	size := func(n int64) string { return units.BytesSize(float64(n)) }
	if room.DiskSize == 0 {
		return 0, errors.New("the free space for volumes cannot be measured")
	}
	if needed := d.Size + d.Size/4 + room.spareDisk(); room.Disk < needed { // a replay makes files grow
		return 0, fmt.Errorf("disk space is short: %s are free, and it needs %s", size(room.Disk), size(needed))
	}
	needed, limit := int64(minMemory), room.Memory-spareMemory
	if r := d.Task.Spec.Resources; r != nil {
		if r.Reservations != nil {
			needed = max(needed, r.Reservations.MemoryBytes)
		}
		if r.Limits != nil && r.Limits.MemoryBytes > 0 {
			needed, limit = min(needed, r.Limits.MemoryBytes), min(limit, r.Limits.MemoryBytes)
		}
	}
	if limit < needed {
		return 0, fmt.Errorf("memory is short: %s are available, and it needs %s", size(room.Memory),
			size(needed+spareMemory))
	}
	return limit, nil
}

// watchRoom cancels the rehearsal before it takes what the node's tasks need.
func (s *Starter) watchRoom(ctx context.Context, cancel context.CancelCauseFunc) {
	for ctxtime.Sleep(ctx, pollEvery) == nil {
		switch room := s.cfg.Room(); {
		case room.Memory < spareMemory/2:
			cancel(errors.New("memory ran short, so it was stopped"))
		case room.Disk < room.spareDisk()*3/4:
			cancel(errors.New("disk space ran short, so it was stopped"))
		}
	}
}
