package engine

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// record is what is stored of a container.
type record struct {
	ID         string                 `json:"id"`
	Name       string                 `json:"name"`
	Created    time.Time              `json:"created"`
	Image      string                 `json:"image"` // its ID
	Config     *container.Config      `json:"config"`
	HostConfig *container.HostConfig  `json:"host_config"`
	Mounts     []container.MountPoint `json:"mounts"`
	// Direct is set if the container runs this binary directly, without an OCI runtime or an image: it is a task's
	// sandbox, or a helper that reads and writes volumes.
	Direct  bool      `json:"direct,omitempty"`
	Started time.Time `json:"started,omitzero"` // the last start; zero: never
	Pid     int       `json:"pid,omitempty"`
	Exit    shim.Exit `json:"exit"`
	// Running is set from a start until the engine learns of the exit.
	Running bool `json:"running"`
	Paused  bool `json:"paused,omitempty"`
	// StoppedBefore are the processes that were stopped when the pause began, and stay so after it.
	StoppedBefore []int `json:"stopped_before,omitempty"`
	// Stopped is set if the last exit was requested.
	Stopped  bool `json:"stopped,omitempty"`
	Restarts int  `json:"restarts,omitempty"`
	// IDs identifies the user IDs that it was last started with (userns.IDs.Key). Records stored by 0.2
	// have none.
	IDs string `json:"ids,omitempty"`
	// SharedLocks is set at every start. Without it, agent/migrate takes a running container for one of 0.3 or
	// earlier, whose file locks held only inside gVisor.
	SharedLocks bool `json:"shared_locks,omitempty"`
	guesses
	// Secrets is the owner that the node has given to the files in a sandbox's volume, if that is not root.
	Secrets *owner `json:"secrets,omitempty"`
}

// ctr is a container. containerTable.mu guards it, except for what never changes: ID, Config, Mounts.
type ctr struct {
	record
	// sandbox is the directory of a build step's network sandbox. It is set only in runtimes without namespaces, which
	// need it when the container starts.
	sandbox string
	dir     string
	stored  storedJSON
	removed bool
	// removing is set once its removal has begun. It cannot be started after that.
	removing bool
	// restarting is set while it waits for the next start of its restart policy.
	restarting bool
	// files is held while the container starts, and while `docker cp` uses the files of the stopped container through a
	// temporary one. In that temporary container, standsFor is the stopped one.
	files     sync.Mutex
	standsFor *ctr
	// pausing is held while the container is being paused or resumed.
	pausing sync.Mutex
	// build is set in the container of a build's step, which the engine neither stores nor lists.
	build   bool
	clients int // how many are attached and wait for the next start
	health  *container.Health
	// lastHealth has the checks of its last run.
	lastHealth *container.Health
	// warning is what is wrong with it although it runs.
	warning string
	// lostProcess is when the memory limit last killed one of its processes while the container kept running.
	lostProcess time.Time
	// changed is closed and replaced after each change.
	changed chan struct{}
	// launched is what lastSpec returns, once it is known.
	launched atomic.Pointer[shim.Spec]
	// imageInUse releases the image.
	imageInUse func()
}

func (c *ctr) shim() shim.Client { return shim.Client{Dir: c.dir} }

// lastSpec returns the shim's spec of the container's last start. Each health check needs it.
func (c *ctr) lastSpec() (shim.Spec, error) {
	if s := c.launched.Load(); s != nil {
		return *s, nil
	}
	s, err := shim.ReadSpec(c.dir)
	if err == nil {
		c.launched.CompareAndSwap(nil, &s)
	}
	return s, err
}

func newID() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b)
	return hex.EncodeToString(b)
}

// containerFile, in a container's directory, holds its record.
const containerFile = "container.json"

// disposableFile is an empty file in the directory of a container that is of no use once it has ended. It marks the
// container as such even when a loss of power has damaged the record.
const disposableFile = "disposable"

// isDisposable reports whether the container is a task or a task's sandbox, which the node replaces when it has ended.
func (c *ctr) isDisposable() bool { return c.Direct || c.isTask() }

func (c *ctr) isTask() bool { return c.Config.Labels["com.docker.swarm.task.id"] != "" }

// makeDir makes the directory of a new container.
func (c *ctr) makeDir() error {
	if err := os.Mkdir(c.dir, 0o700); err != nil || !c.isDisposable() {
		return err
	}
	if err := os.WriteFile(filepath.Join(c.dir, disposableFile), nil, 0o600); err != nil {
		return errors.Join(err, os.RemoveAll(c.dir))
	}
	return nil
}

// read reads the container's record. The error is fs.ErrNotExist if it has never been stored.
func (c *ctr) read() (err error) {
	if c.stored, err = os.ReadFile(filepath.Join(c.dir, containerFile)); err != nil {
		return err
	}
	// A loss of power can leave the file empty. That only matters if the container has files of its own.
	if len(c.stored) == 0 && !c.mayHaveFiles() {
		return fs.ErrNotExist
	}
	if err := json.Unmarshal(c.stored, &c.record); err != nil {
		return err
	}
	complete := c.Config != nil && c.HostConfig != nil
	namesThisDir := len(c.ID) >= 12 && c.ID[:12] == filepath.Base(c.dir)
	if !complete || !namesThisDir {
		return errors.New("it does not describe this container")
	}
	return nil
}

// mayHaveFiles reports whether the container's directory may hold files that the container or `docker cp` has written.
func (c *ctr) mayHaveFiles() bool {
	changes := shim.Changes(c.dir)
	return changes == "" || exists(changes) || exists(c.written())
}

// endShim kills the container that runs from a directory without a usable record, and waits up to stopTime for its shim
// to exit.
func endShim(dir string) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	for shim.Alive(dir) && ctx.Err() == nil {
		_ = shim.Client{Dir: dir}.Signal(ctx, syscall.SIGKILL)
		_ = ctxtime.Sleep(ctx, 20*time.Millisecond)
	}
}

// removeLeftovers removes files that an engine was writing when it was killed. Others belong to the shim.
func (c *ctr) removeLeftovers() {
	patterns := []string{containerFile + ".tmp", "." + containerFile + ".*", "written.tar.tmp", "changes-*.tar"}
	for _, pattern := range patterns {
		left, _ := filesystem.Glob(c.dir, pattern)
		for _, path := range left {
			_ = os.Remove(path)
		}
	}
}

// save stores a container; mu is held, or the container is not shared yet. It waits for the disk, unless the container
// is disposable.
func (c *ctr) save() error {
	write := durable.WriteJSON
	if c.isDisposable() {
		write = jsonfile.Write
	}
	return c.stored.update(filepath.Join(c.dir, containerFile), c.record, write)
}

// storedJSON is the content of a record's file; nil if that is not known.
type storedJSON []byte

// update writes a record, unless the file has it already.
func (s *storedJSON) update(path string, record any, write func(path string, v any) error) error {
	data, err := json.Marshal(record)
	if err != nil || bytes.Equal(data, *s) {
		return err
	}
	*s, err = data, write(path, json.RawMessage(data))
	if err != nil {
		*s = nil
	}
	return err
}

// hasEndedLocked reports whether the container has exited and not been started again, or has been removed.
func (c *ctr) hasEndedLocked() bool {
	exited := !c.Running && !c.Exit.Finished.IsZero()
	return exited || c.removed
}

// lossShown is how long a container's state says that it has lost a process.
const lossShown = 10 * time.Minute

// stateLocked is the container's state in Docker's form.
func (c *ctr) stateLocked() *container.State {
	s := &container.State{
		Running: c.Running, Paused: c.Paused, OOMKilled: c.Exit.OOM, ExitCode: c.Exit.Code, Error: c.Exit.Error,
		StartedAt: stamp(c.Started), FinishedAt: stamp(c.Exit.Finished), Health: c.health,
	}
	if c.Running && c.health == nil && c.hasCheck() { // the checks begin a moment after the start
		s.Health = &container.Health{Status: container.Starting}
	}
	if !c.Running && c.lastHealth != nil { // in Docker, no stopped container is healthy
		s.Health = new(*c.lastHealth)
		s.Health.Status = container.Unhealthy
	}
	switch {
	case c.Paused:
		s.Status = container.StatePaused
	case c.restarting: // as in Docker, it counts as running, and so keeps its place in the swarm's networks
		s.Status = container.StateRestarting
		s.Running = true
		s.Restarting = true
	case c.Running:
		s.Status = container.StateRunning
		s.Pid = c.Pid
		s.Error = c.warning
		if time.Since(c.lostProcess) < lossShown {
			s.Error = fmt.Sprintf("one of its processes was killed at the memory limit of %s: raise the limit",
				units.BytesSize(float64(c.HostConfig.Memory)))
		}
	case c.Started.IsZero() && c.Exit.Finished.IsZero():
		s.Status = container.StateCreated
	default:
		s.Status = container.StateExited
	}
	return s
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
