package disk

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	cerrdefs "github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/volume/pause"
	"github.com/meshswarm/meshswarm/agent/worker/executor"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/wakeup"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// callTimeout bounds a call to the engine that has to be made although the caller has given up.
	callTimeout = time.Minute
	retryDelay  = 2 * time.Second

	// The subdirectories of Config.Dir. workDir has a directory for each operation under way.
	workDir  = "work"
	marksDir = "incomplete"
	// planFile is in the directory of a pause.
	planFile = "pause.json"

	// labelCopier is on a copier's container, and names its directory. labelFilled is on a volume that this package has
	// created, and holds the token of the file that marks it as incomplete.
	labelCopier = "meshswarm.copier"
	labelFilled = state.LabelFilled
)

// anonymous reports whether a name is one that engines make up for volumes.
func anonymous(name string) bool {
	return len(name) == 64 && strings.Trim(name, "0123456789abcdef") == ""
}

// ErrNoVolume is wrapped by the error for a volume that this node does not have.
var ErrNoVolume = reason.Errorf("no such volume")

// Helpers runs the containers of copiers, and creates the volumes that they fill (executor.Helpers).
type Helpers interface {
	Engine(ctx context.Context) (executor.Engine, error)
	Start(ctx context.Context, command, dir string, mounts []mount.Mount, labels map[string]string) (string, error)
	Stop(ctx context.Context, id string) error
	CreateIncomplete(ctx context.Context, name string, labels map[string]string) (volume.Volume, error)
	// Locate returns the engine's name for a volume, and further labels for its copies.
	Locate(ctx context.Context, name string) (inEngine string, labels map[string]string, _ error)
	// MakeRoom removes the volume with a name if that holds no data.
	MakeRoom(ctx context.Context, name string) error
}

// Config is what a Disk needs.
type Config struct {
	Client  *client.Client
	Helpers Helpers
	NodeID  string
	// Dir is an absolute path, for this package alone.
	Dir string
	// DataDir is the node's data directory.
	DataDir string
	// Changed is called when the result of Incomplete has changed. It must not block.
	Changed func()
	Logger  *slog.Logger
}

// Disk reads and writes the volumes of one node.
type Disk struct {
	cfg     Config
	api     *client.Client
	helpers Helpers
	// paths has the path of the machine for each name that stands for one.
	paths map[string]string
	*operations
}

// operations is what a Disk shares with the results of its WithPaths.
type operations struct {
	wake chan struct{} // capacity 1: something is left to remove
	// pausing is a lock (capacity 1). It is held from the search for writers until a capture has resumed them, or Pause
	// has paused them. Pauses must not overlap, because resuming a container would end both.
	pausing chan struct{}
	// remembering guards ownersFile.
	remembering sync.Mutex

	mu       sync.Mutex
	held     map[string]bool      // the containers that Pause has paused, by ID
	working  map[string]bool      // the directories in workDir that are in use
	incoming map[string]*Incoming // by tag, until they are closed
}

// New returns a Disk.
func New(cfg Config) *Disk {
	return &Disk{
		cfg: cfg, api: cfg.Client, helpers: cfg.Helpers,
		operations: &operations{
			wake: make(chan struct{}, 1), pausing: make(chan struct{}, 1), held: map[string]bool{},
			working: map[string]bool{}, incoming: map[string]*Incoming{},
		},
	}
}

// WithPaths returns the same disk, on which the keys of paths name these paths of the machine instead of volumes.
func (d *Disk) WithPaths(paths map[string]string) *Disk {
	view := *d
	view.paths = paths
	return &view
}

// Remove removes the directory of a Disk that does not run. The marks of incomplete volumes stay, unless the volumes
// are removed, too.
func Remove(dir string, volumes bool) error {
	if marks, _ := os.ReadDir(filepath.Join(dir, marksDir)); len(marks) > 0 && !volumes {
		dir = filepath.Join(dir, workDir)
	}
	return os.RemoveAll(dir)
}

// Volume describes a volume without its files.
type Volume struct {
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels,omitempty"`
	// From is the volume's name in the stream that fills it, if it differs from Name.
	From string `json:"-"`
	// Optional lets Create leave out a path of the machine that has files.
	Optional bool `json:"-"`

	// path is the resolved path of the machine that the name stands for, and stage is where a restore writes its files.
	path, stage string
}

// Describe returns volumes of this node, with the labels that a copy of them should have.
func (d *Disk) Describe(ctx context.Context, names []string) (out []Volume, err error) {
	for _, name := range names {
		if d.paths[name] != "" {
			v, err := d.describePath(ctx, name)
			if err != nil {
				return nil, err
			}
			out = append(out, v)
			continue
		}

		v, err := d.inspect(ctx, name)
		if err != nil {
			return nil, err
		}
		own := []string{state.LabelSwarm, state.LabelNode, state.LabelHost, labelFilled, state.LabelVolumeID}
		for _, key := range own {
			delete(v.Labels, key)
		}
		out = append(out, Volume{Name: name, Labels: v.Labels})
	}
	return out, nil
}

// inspect returns the engine's description of a volume. It fails unless the volume is complete, named, and on this
// node's disk.
func (d *Disk) inspect(ctx context.Context, name string) (volume.Volume, error) {
	inEngine, labels, err := d.helpers.Locate(ctx, name)
	if err != nil {
		return volume.Volume{}, err
	}
	v, err := d.api.VolumeInspect(ctx, inEngine)
	if v.Labels != nil {
		maps.Copy(v.Labels, labels)
	}
	switch {
	case cerrdefs.IsNotFound(err), err == nil && (v.Name != inEngine || d.isIncomplete(name)):
		return v, reason.Errorf("%w: %s", ErrNoVolume, name)
	case err != nil:
		return v, reason.Errorf("inspect volume %s: %w", name, err)
	case anonymous(name): // engines remove it with the last container that has it, such as a copier
		return v, reason.Errorf("volume %s has no name of its own: only named volumes are copied", name)
	case v.Driver != "local" || v.Options["device"] != "" || v.Options["type"] != "":
		return v, reason.Errorf("volume %s has a driver or a mount of its own: only volumes on a node's disk are "+
			"copied", name)
	}
	return v, nil
}

// engineNames returns the engine's names for volumes.
func (d *Disk) engineNames(ctx context.Context, names []string) (inEngine []string, _ error) {
	for _, name := range names {
		located, _, err := d.helpers.Locate(ctx, name)
		if err != nil {
			return nil, err
		}
		inEngine = append(inEngine, located)
	}
	return inEngine, nil
}

// removeDir is the argument of work's done function for an operation that leaves nothing to Run.
const removeDir = false

// work makes a directory for one operation. done removes it, or with keep leaves it to Run.
func (d *Disk) work() (dir string, done func(keep bool), err error) {
	dir = filepath.Join(d.cfg.Dir, workDir, rand.Text()[:12])
	d.mu.Lock()
	d.working[dir] = true
	d.mu.Unlock()
	done = func(keep bool) {
		keep = keep || os.RemoveAll(dir) != nil
		d.mu.Lock()
		delete(d.working, dir)
		d.mu.Unlock()
		if keep {
			wakeup.Send(d.wake)
		}
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		done(removeDir)
		return "", nil, err
	}
	return dir, done, nil
}

// Run ends the pauses, and removes the containers, files and unsealed volumes, that a crash or a failure has left. It
// returns when ctx ends.
func (d *Disk) Run(ctx context.Context) error {
	logged := false
	for {
		if err := errors.Join(d.clearWork(ctx), d.clearMarks(ctx)); err != nil {
			if !logged && ctx.Err() == nil {
				d.cfg.Logger.Warn("clean up after an interrupted copy of volumes; trying again", "err", err)
			}
			logged = true
			if ctxtime.Sleep(ctx, retryDelay) != nil {
				return nil
			}
			continue
		}
		logged = false
		select {
		case <-ctx.Done():
			return nil
		case <-d.wake:
		}
	}
}

func (d *Disk) clearWork(ctx context.Context) (err error) {
	entries, _ := os.ReadDir(filepath.Join(d.cfg.Dir, workDir))
	for _, e := range entries {
		dir := filepath.Join(d.cfg.Dir, workDir, e.Name())
		d.mu.Lock()
		working := d.working[dir]
		d.mu.Unlock()
		if !working {
			err = errors.Join(err, d.clear(ctx, dir))
		}
	}
	return err
}

// clear cleans up after the operation that used dir: it resumes its paused containers, and removes its copier and dir.
func (d *Disk) clear(ctx context.Context, dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) { // it has just ended
		return nil
	}
	var plan pause.Plan
	if jsonfile.Read(filepath.Join(dir, planFile), &plan) == nil {
		if err := d.resume(ctx, plan); err != nil {
			return reason.Errorf("resume: %w", err)
		}
	}
	if err := d.removeCopiers(ctx, dir); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// removeCopiers removes the container of an operation, if it has one.
func (d *Disk) removeCopiers(ctx context.Context, dir string) error {
	list, err := d.api.ContainerList(ctx, container.ListOptions{
		All: true, Filters: filters.NewArgs(filters.Arg("label", labelCopier+"="+dir)),
	})
	for _, c := range list {
		err = errors.Join(err, d.helpers.Stop(ctx, c.ID))
	}
	return err
}

func nameVolumes(names []string) string {
	if len(names) == 1 {
		return "volume " + names[0]
	}
	return "volumes " + strings.Join(names, ", ")
}
