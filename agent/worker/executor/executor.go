package executor

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"golang.org/x/time/rate"

	"github.com/meshswarm/meshswarm/agent/worker"
	"github.com/meshswarm/meshswarm/agent/worker/directories"
	"github.com/meshswarm/meshswarm/agent/worker/imagecopy"
	"github.com/meshswarm/meshswarm/agent/worker/seed"
	"github.com/meshswarm/meshswarm/internal/lag"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/devices"
)

// Executor runs tasks on one engine. It only connects its parts, which own all state, and passes calls on to them.
type Executor struct {
	cfg Config
	log *slog.Logger

	// Each part uses only those above it.
	owner          identity
	engine         *engineClient
	containers     *containers
	events         *eventWatcher
	images         *imageFetcher
	content        *contentSource
	secretEnv      *secretEnvBinary
	sandboxImage   *sandboxImage
	dirs           sandboxDirs
	attached       attachedDirs
	network        *sandboxNetwork
	helpers        *helperContainers
	directories    *directories.Record
	bindSources    *bindSources
	devices        *deviceReports
	engineVolumes  *engineVolumes
	versions       *volumeVersions
	volumes        *nodeVolumes
	directoryMaker *directoryMaker
	imagePaths     *pathSummaries
	remover        *taskRemover
	checker        *checker
	giveUps        *rate.Limiter
	healthy        *healthyServices
}

var _ worker.Executor = (*Executor)(nil)

// New checks the configuration.
func New(cfg Config) (*Executor, error) {
	switch {
	case cfg.Client == nil:
		return nil, errors.New("docker executor: no client")
	case cfg.NodeID == "" || cfg.SwarmID == "":
		return nil, errors.New("docker executor: no node or swarm ID")
	case cfg.Dir == "" || !filepath.IsAbs(cfg.Dir):
		return nil, errors.New("docker executor: the data directory must be an absolute path")
	case cfg.Network == nil || cfg.Networks == nil:
		return nil, errors.New("docker executor: no network")
	}
	e := assemble(cfg)
	if cfg.Registry != nil {
		if err := cfg.Registry.Register(e.images.pulls); err != nil {
			return nil, err
		}
	}
	return e, nil
}

// assemble creates the parts in their order.
func assemble(cfg Config) *Executor {
	cfg = cfg.withDefaults()
	api, log := cfg.Client, cfg.Logger.With("component", "docker")
	e := &Executor{cfg: cfg, log: log, giveUps: newGiveUps()}
	e.healthy = &healthyServices{seen: map[string]time.Time{}}

	e.owner = identity{swarmID: cfg.SwarmID, nodeID: cfg.NodeID, hostname: cfg.Hostname}
	e.engine = &engineClient{api: api, log: log, runtimeWhy: cfg.RuntimeWhy}
	e.containers = &containers{engine: e.engine, owner: e.owner, log: log, beforeRemoval: cfg.BeforeRemoval}
	e.engineVolumes = &engineVolumes{
		api: api, owner: e.owner, log: log, beingFilled: cfg.Incomplete, onChange: cfg.VolumesChanged,
	}
	e.events = &eventWatcher{
		engine: e.engine, containers: e.containers, log: log, answered: cfg.Answered,
		volumesChanged: e.engineVolumes.changed,
		mounters:       &e.engineVolumes.recent,
		watchers:       map[string]map[chan struct{}]struct{}{},
	}

	e.images = newImageFetcher(cfg, log)
	e.content = &contentSource{api: api, images: e.images, get: cfg.Content}
	e.secretEnv = &secretEnvBinary{original: cfg.Binary, path: filepath.Join(cfg.Dir, secretEnvFile)}

	e.sandboxImage = &sandboxImage{api: api, log: log, path: cfg.Binary}
	e.dirs = sandboxDirs(filepath.Join(cfg.Dir, sandboxDir))
	e.attached = attachedDirs(filepath.Join(cfg.Dir, attachedDir))
	e.network = &sandboxNetwork{
		api: api, dirs: e.dirs, plane: cfg.Network, find: cfg.Networks,
		kind: cfg.Kind, mtu: cfg.MTU, hostAddr: cfg.HostAddr,
	}
	e.helpers = &helperContainers{api: api, owner: e.owner, containers: e.containers, sandboxImage: e.sandboxImage}

	e.directories = cfg.Directories
	e.bindSources = &bindSources{engine: e.engine, helpers: e.helpers, directories: e.directories}
	e.devices = &deviceReports{engine: e.engine, log: log}
	e.versions = &volumeVersions{
		api: api, owner: e.owner, log: log, containers: e.containers, helpers: e.helpers,
		engineVolumes: e.engineVolumes,
		records:       seed.Store{Dir: filepath.Join(cfg.Dir, seedsDir), Logger: cfg.Logger},
		guard:         newVersionGuard(),
	}
	e.volumes = &nodeVolumes{
		engine: e.engine, owner: e.owner, log: log, containers: e.containers, directories: e.directories,
		engineVolumes: e.engineVolumes, versions: e.versions, removing: cfg.Removing,
	}
	e.directoryMaker = &directoryMaker{api: api, containers: e.containers}
	e.imagePaths = &pathSummaries{}

	e.remover = &taskRemover{
		containers: e.containers, dirs: e.dirs, network: e.network, engineVolumes: e.engineVolumes,
		versions:       e.versions,
		clusterVolumes: cfg.ClusterVolumes,
	}
	e.checker = &checker{
		engine: e.engine, images: e.images, helpers: e.helpers, directories: e.directories, versions: e.versions,
	}
	return e
}

// Controller implements worker.Executor.
func (e *Executor) Controller(t state.AssignedTask) (worker.Controller, error) {
	if t.Task.Single() {
		return e.attachment(t)
	}
	if err := checkSpec(t); err != nil {
		return nil, err
	}
	if t.Task.Files {
		return filesController{e.controller(t)}, nil
	}
	return e.controller(t), nil
}

// controller returns the controller for a task of a service.
func (e *Executor) controller(t state.AssignedTask) *controller {
	log := e.log.With("task", t.Task.ID, "service", t.Task.ServiceName, "slot", t.Task.Slot)
	c := &controller{
		owner: e.owner, engine: e.engine, containers: e.containers, events: e.events, images: e.images,
		content: e.content, secretEnv: e.secretEnv, engineVolumes: e.engineVolumes, versions: e.versions,
		remover: e.remover, clusterVolumes: e.cfg.ClusterVolumes,
		nodeName: e.cfg.Renamed, publishAddr: e.cfg.PublishAddr, healthy: e.healthy,
		id: t.Task.ID, task: t, name: t.Task.Name(), log: log,
		reprieve: reprieve{lag: lag.Process, giveUps: e.giveUps},
		checks:   podmanChecks{lag: lag.Process},
	}
	c.sandbox = e.sandbox(&c.task, sandboxName(c.id), log)
	c.volumes = taskVolumes{
		owner: e.owner, engine: e.engine, containers: e.containers, content: e.content, dirs: e.dirs,
		helpers: e.helpers, directories: e.directories, engineVolumes: e.engineVolumes, versions: e.versions,
		nodeVolumes: e.volumes, directoryMaker: e.directoryMaker, imagePaths: e.imagePaths, admit: e.cfg.Admit,
		awaitPaths: e.cfg.AwaitPaths,
		task:       &c.task, log: log,
	}
	return c
}

// attachment returns the controller for a task that connects a user's container.
func (e *Executor) attachment(t state.AssignedTask) (*attachmentController, error) {
	if !namesContainer(&t.Spec) {
		return nil, errors.New("the task names no container to connect")
	}
	labels := t.Spec.ContainerSpec.Labels
	log := e.log.With("task", t.Task.ID, "container", t.Spec.NetworkAttachmentSpec.ContainerID)
	a := &attachmentController{
		api: e.engine.api, owner: e.owner, containers: e.containers, events: e.events, network: e.network,
		remover: e.remover, dirs: e.attached,
		sandbox: e.sandbox(&t, labels[sandboxLabel], log), started: labels[startedLabel],
	}
	a.sandbox.isAttachment = true
	a.container, a.joins = state.AttachedTo(&t.Spec)
	return a, nil
}

// sandbox returns the sandbox of a task. name is the name of the task's container.
func (e *Executor) sandbox(t *state.AssignedTask, name string, log *slog.Logger) taskSandbox {
	return taskSandbox{
		owner: e.owner, engine: e.engine, containers: e.containers, sandboxImage: e.sandboxImage, dirs: e.dirs,
		network: e.network, engineVolumes: e.engineVolumes, timeout: e.cfg.SandboxTimeout,
		id: t.Task.ID, name: name, task: t, log: log,
	}
}

// Describe implements worker.Executor.
func (e *Executor) Describe(ctx context.Context) (swarm.NodeDescription, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	d, err := e.engine.describeNode(ctx)
	if err != nil {
		return d, err
	}
	d.Hostname = cmp.Or(e.cfg.Hostname, d.Hostname)
	d.CSIInfo = e.cfg.ClusterVolumes.Describe(ctx)
	return d, nil
}

// Run follows the engine's events until ctx ends. Without it, controllers do not notice the end of containers. If the
// engine is away, Run waits for it.
func (e *Executor) Run(ctx context.Context) error {
	return e.events.run(ctx)
}

// Leftovers implements worker.Executor.
func (e *Executor) Leftovers(ctx context.Context) ([]string, error) {
	return e.remover.leftovers(ctx)
}

// Remove implements worker.Executor.
func (e *Executor) Remove(ctx context.Context, taskID string) error {
	return e.remover.remove(ctx, taskID)
}

// Permit is worker.Config.Permit: a task waits while a container of Compose or of Docker's swarm writes to one of the
// volumes that it writes to. Prepare checks that, too, but a prepared task may be held for minutes.
func (e *Executor) Permit(ctx context.Context, t state.AssignedTask) error {
	if t.Task.Single() || t.Spec.ContainerSpec == nil || len(writtenVolumes(t.Spec.ContainerSpec)) == 0 {
		return nil
	}
	return e.controller(t).permit(ctx)
}

// Container returns the engine's ID of a task's container, or fs.ErrNotExist.
func (e *Executor) Container(ctx context.Context, taskID string) (string, error) {
	return e.containers.idOf(ctx, taskID)
}

// Logs implements worker.Executor.
func (e *Executor) Logs(
	ctx context.Context, taskID string, o container.LogsOptions,
) (r io.ReadCloser, tty bool, err error) {
	return e.containers.logs(ctx, taskID, o)
}

// Exec runs a command in a task's container, and waits for its end. If its exit code is not 0, the error has the end of
// its standard error. Engines cannot end such a command: it goes on when ctx ends.
func (e *Executor) Exec(ctx context.Context, taskID string, command []string) error {
	return e.containers.exec(ctx, taskID, command)
}

// HasHealthCheck is worker.Config.HasHealthCheck.
func (e *Executor) HasHealthCheck(ctx context.Context, taskID string) (bool, error) {
	return e.containers.hasHealthCheck(ctx, taskID)
}

// Publisher returns the name of the engine's running container that publishes a host port. The container need not be
// this node's. The result is "" if there is none, or the engine does not report it.
func (e *Executor) Publisher(ctx context.Context, protocol string, port uint16) string {
	return e.containers.publisher(ctx, protocol, port)
}

// CompareVolume implements state.VolumesCompare.
func (e *Executor) CompareVolume(ctx context.Context, name string) ([]state.EngineVolume, error) {
	isUnchanged, err := e.versions.compareNow(ctx, name)
	if err != nil || isUnchanged {
		return nil, err
	}
	return []state.EngineVolume{{Name: name}}, nil
}

// ForeignContainers lists the containers of other nodes' tasks, each task's before its sandbox.
func (e *Executor) ForeignContainers(ctx context.Context) ([]ForeignContainer, error) {
	return e.containers.foreign(ctx)
}

// RemoveForeign stops another node's container, with its own stop timeout, and removes it.
func (e *Executor) RemoveForeign(ctx context.Context, o ForeignContainer) error {
	return e.containers.removeForeign(ctx, o)
}

// RemoveDevice disconnects the sandbox that a container was started in from one network. release returns the addresses
// to the swarm. If release fails, nothing changes.
func (e *Executor) RemoveDevice(
	ctx context.Context, t state.AssignedTask, networkID string, release func() error,
) error {
	return e.network.removeDevice(ctx, t, networkID, release)
}

// Disconnect makes attachments end without stopping their containers from now on. The containers are the user's: they
// stay when the node leaves the swarm.
func (e *Executor) Disconnect() { e.network.disconnects.Store(true) }

// Prefetch fetches the image of a task that may come to this node, without a login, and loads the sandbox's image.
func (e *Executor) Prefetch(ctx context.Context, name string) error {
	if _, err := e.sandboxImage.ensure(ctx); err != nil {
		return err
	}
	_, err := e.images.fetch(ctx, imagecopy.Name(name), "")
	return err
}

// Fetch fetches an image with a login, unless the engine has it.
func (e *Executor) Fetch(ctx context.Context, name, auth string) error {
	_, err := e.images.fetch(ctx, name, auth)
	return err
}

// HidesOrigin reports whether the engine lists a registry's digest even for images that were built or loaded.
func (e *Executor) HidesOrigin(ctx context.Context) bool {
	return e.engine.hidesOrigin(ctx)
}

// RootDir returns the directory in which the engine keeps its images, or "" while that is unknown.
func (e *Executor) RootDir() string {
	return e.engine.rootDir()
}

// Check says which paths this node has, and which options of tasks it would refuse.
func (e *Executor) Check(ctx context.Context, check state.NodeCheck) (found state.NodeFindings, _ error) {
	return e.checker.check(ctx, check)
}

// BindSource reports what a task would find at the source of a bind mount, or of a device. It is cheap enough to be
// called every few seconds, but blocks as long as the path's file system does.
func (e *Executor) BindSource(ctx context.Context, path string) (state.BindSource, error) {
	if d, isDevice := devices.OfQuestion(path); isDevice {
		return e.devices.look(ctx, d)
	}
	return e.bindSources.look(ctx, path)
}

// Volumes lists the engine's volumes by name, except those that other nodes on the engine created, and those that
// hold the secrets and configs of tasks.
func (e *Executor) Volumes(ctx context.Context) ([]state.EngineVolume, error) {
	return e.volumes.list(ctx)
}

// AddVolumeSizes sets UsageData in a result of Volumes, for the volumes that the engine has measured.
func (e *Executor) AddVolumeSizes(ctx context.Context, list []state.EngineVolume) error {
	return e.volumes.addSizes(ctx, list)
}

// DataVolumes lists the named volumes with data of services on this node's own disk, by name: those that were created
// for tasks or by CreateVolume, others that tasks use, and the rest as state.Unclaimed. Of more than state.MaxVolumes,
// the unclaimed and then the oldest are left out.
func (e *Executor) DataVolumes(ctx context.Context) ([]state.Volume, error) {
	return e.volumes.withData(ctx)
}

// DataPaths lists where tasks have data on this node apart from named volumes: directories that were created for them,
// kept volumes, and the other unnamed volumes of running tasks in stacks. It adds forks and conflicts.
func (e *Executor) DataPaths(ctx context.Context) ([]state.DataPath, error) {
	return e.volumes.dataPaths(ctx)
}

// HasVolumes is worker.Config.HasVolumes. Versions that hold no data do not count, nor do unnamed volumes below them.
func (e *Executor) HasVolumes(ctx context.Context, taskID string) (bool, error) {
	return e.versions.hasData(ctx, taskID)
}

// UnnamedVolumes is worker.Leaderless.UnnamedVolumes.
func (e *Executor) UnnamedVolumes(ctx context.Context, taskID string) (names []string, err error) {
	return e.containers.unnamedVolumes(ctx, taskID)
}

// CreateVolume creates a volume for a user. Tasks that mount a volume of this name run on this node.
func (e *Executor) CreateVolume(ctx context.Context, o volume.CreateOptions) (state.EngineVolume, error) {
	return e.volumes.create(ctx, o)
}

// RenameVolume gives a volume another name and other labels, after removing the containers of ended tasks that have it.
// Only the built-in engine can do that; with others the error is errors.ErrUnsupported.
func (e *Executor) RenameVolume(ctx context.Context, from, to string, labels map[string]string) error {
	return e.volumes.rename(ctx, from, to, labels)
}

// RemoveVolume removes a volume. If containers use it, the error names them. With force, it first removes the
// containers if all are those of tasks that have ended. Their unnamed volumes stay: they may have data that was in no
// copy of this one.
func (e *Executor) RemoveVolume(ctx context.Context, name string, force bool) error {
	return e.volumes.remove(ctx, name, force)
}

// PruneVolumes removes the volumes of the engine's local driver that no container uses and that match. Named volumes
// are only removed with all, and forks and those in keep never. It returns the removed volumes, and their size in
// bytes if the engine reports it.
func (e *Executor) PruneVolumes(
	ctx context.Context, all bool, keep []string, matches func(*volume.Volume) bool,
) (removed []state.EngineVolume, reclaimed uint64, _ error) {
	return e.volumes.prune(ctx, all, keep, matches)
}

// VolumeIdle returns an error that names a running or paused container that mounts a volume, or nil if there is none.
func (e *Executor) VolumeIdle(ctx context.Context, name string) error {
	return e.volumes.checkIdle(ctx, name)
}

// VolumesDir returns a directory on the file system where the engine keeps volumes; "" while that is unknown.
func (e *Executor) VolumesDir() string {
	return e.engine.volumesDir()
}
