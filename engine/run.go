package engine

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/go-units"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/archive"
	"github.com/meshswarm/meshswarm/engine/build"
	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/imagestore"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/internal/oomscore"
	"github.com/meshswarm/meshswarm/netstack/firewall"
	"github.com/meshswarm/meshswarm/netstack/sandbox"
	"github.com/meshswarm/meshswarm/secrets/secretenv"
)

const (
	// stepHostname is BuildKit's: some packages write it into files.
	stepHostname = "buildkitsandbox"
	// stepPids limits the processes and threads of a step.
	stepPids = 4096
	// stepReserve is the disk space that a step must leave free: the image store's reserve, plus what a step can write
	// between two checks.
	stepReserve = 128 << 20
)

// errNoOverlay means that the kernel cannot keep a container's changes apart from its image.
var errNoOverlay = errors.New("the node's file system has no overlays")

// runner implements build.Runner. A step is an exec in a container whose first process only waits, because gVisor can
// export the written files only while the container runs. The engine neither stores nor lists that container.
type runner struct {
	runtimes  *runtimes
	images    *imageStore
	launcher  *launcher
	files     *containerFiles
	egress    func(context.Context, *sandbox.Handover, *firewall.Filter, *slog.Logger) error
	log       *slog.Logger
	noOverlay atomic.Bool
}

// needsGVisor reports whether steps must run in gVisor: it is the engine's runtime, or the machine's kernel cannot
// produce a layer with the right owners, for lack of a range of IDs or of overlays.
func (r *runner) needsGVisor() bool {
	return r.runtimes.native == nil || r.runtimes.ids.Single() || r.noOverlay.Load()
}

// leavesRange reports whether a step's user, or the owner of a file in its image, is outside of the account's range.
// In the machine's kernel, its layer would get the ID that stands in for them. The step reports any error itself.
func (r *runner) leavesRange(ctx context.Context, run build.Run) bool {
	image, done, err := r.images.steps().Files(ctx, run.Image)
	if err != nil {
		return false
	}
	defer done()
	user, _, _ := findUser(image, run.User, nil)
	root, err := r.images.root(run.Image)
	if r.runtimes.ids.Lacks(user.UID, user.GID) {
		return true
	}
	return err == nil && imagestore.HasOutsideOwners(root)
}

// Check implements build.Runner.
func (r *runner) Check() error {
	if err := r.runtimes.Obstacle(); err != nil {
		return fmt.Errorf("RUN needs a container: %w (`meshswarm doctor` says what to do)", err)
	}
	if r.runtimes.native == nil || !r.needsGVisor() {
		return nil
	}
	switch err := gvisor.Check(); {
	case err == nil:
		return nil
	case r.noOverlay.Load():
		return fmt.Errorf("RUN needs gVisor, because %w, but %w; or choose another --data-dir", errNoOverlay, err)
	default:
		return fmt.Errorf("RUN needs gVisor, because the account has a single user, but %w; or %s", err, realUsers)
	}
}

// Run implements build.Runner.
func (r *runner) Run(ctx context.Context, run build.Run, layer io.Writer) error {
	err := (&step{r: r, Run: run, gVisor: r.needsGVisor() || r.leavesRange(ctx, run)}).run(ctx, layer)
	if errors.Is(err, errNoOverlay) && !r.noOverlay.Swap(true) {
		if err = r.Check(); err == nil {
			return r.Run(ctx, run, layer)
		}
	}
	return err
}

// step is one RUN.
type step struct {
	build.Run
	r      *runner
	gVisor bool
	c      *ctr
	// stop kills the container.
	stop func() (shim.Exit, error)

	binds []archive.Bind
	stubs []archive.Stub
	// hidden are directories that only the store has added to the image, the inner ones first.
	hidden []string
	// secretEnv names the files of the secrets that are variables. owner is the command's user.
	secretEnv []string
	owner     archive.Owner

	// written is gVisor's archive of the changes, and upper its list.
	written *os.File
	upper   archive.Upper
}

func (s *step) run(ctx context.Context, layer io.Writer) (err error) {
	if err := s.describe(); err != nil {
		return err
	}
	if err := os.Mkdir(s.c.dir, 0o700); err != nil { // without container.json, it is removed when the engine starts
		return err
	}
	defer func() {
		_ = s.written.Close()
		err = errors.Join(err, userns.RemoveAll(s.c.dir))
	}()
	if err := s.execute(ctx); err != nil {
		return err
	}
	if s.gVisor {
		return s.upper.WriteLayer(layer, s.stubs)
	}
	r := archive.Request{Do: archive.Layer, Root: shim.Changes(s.c.dir), Stubs: s.stubs}
	return runArchive(s.r.runtimes.ids, r, nil, layer)
}

// describe makes the container's record, without its mounts.
func (s *step) describe() error {
	total, _ := memory()
	host := &container.HostConfig{
		NetworkMode: "none", Init: new(true), OomScoreAdj: oomscore.First, ShmSize: cmp.Or(s.ShmSize, 64*units.MiB),
		ExtraHosts: append([]string{stepHostname + ":127.0.0.1"}, s.ExtraHosts...),
		DNS:        []string{sandbox.DNSAddr}, Tmpfs: map[string]string{},
		Memory: cmp.Or(s.Memory, total/2), PidsLimit: new(int64(stepPids)), Ulimits: s.Ulimits,
	}
	if s.gVisor && !s.r.runtimes.plain() {
		host.Runtime = BuiltinRuntime
	}
	s.c = &ctr{build: true,
		ID: newID(), Name: "build", Image: s.Image.String(), IDs: s.r.runtimes.ids.Key(), HostConfig: host,
		Config: &container.Config{Hostname: stepHostname, WorkingDir: s.Dir, User: "0:0"}}
	s.c.dir = s.r.runtimes.dir.path("c", s.c.ID[:12])
	for _, warning := range s.r.runtimes.lowerUlimits(s.c) {
		fmt.Fprintln(s.Output, "warning:", warning)
	}
	return cmp.Or(checkHosts(s.ExtraHosts), checkLimits(host.Resources), s.r.launcher.checkRuntime(s.c))
}

// execute runs the command. When it returns, the container has ended, and its directory has what it wrote.
func (s *step) execute(ctx context.Context) (err error) {
	release, err := s.r.images.useFor(s.c)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithCancel(ctx)
	g, ctx := errgroup.WithContext(ctx)
	defer func() {
		err = cmp.Or(context.Cause(ctx), err)
		cancel()
		s.r.runtimes.deleteGVisor(s.c)
		err = cmp.Or(err, g.Wait(), s.r.runtimes.endNative(s.c))
	}()
	g.Go(func() error { return s.guard(ctx) })
	if err := s.planMounts(ctx); err != nil {
		return err
	}
	online := !s.NoNetwork && s.r.egress != nil
	if online && s.r.runtimes.plain() { // its kernel gets the network when it starts
		if err := s.connect(ctx, g); err != nil {
			return err
		}
	}
	if err = s.r.launcher.launch(ctx, s.c); err == nil {
		s.stop, err = s.c.attend()
	}
	if err != nil {
		return s.r.runtimes.explain(fmt.Errorf("start the container: %w", err))
	}
	defer context.AfterFunc(ctx, func() { _, _ = s.stop() })()
	if !s.gVisor && shim.Changes(s.c.dir) == "" {
		err = errNoOverlay
	} else if online && !s.r.runtimes.plain() {
		err = s.connect(ctx, g)
	}
	if err == nil {
		err = s.work(ctx)
	}
	exit, stopped := s.stop()
	if exit.OOM && err != nil {
		return fmt.Errorf("out of memory: the step may use %s; raise that with `meshswarm build --memory SIZE`",
			units.BytesSize(float64(s.c.HostConfig.Memory)))
	}
	code, exited := errors.AsType[exitCode](err)
	failedByItself := exited && code < 128 // codes from 128 on may be the runtime's
	if err != nil && exit.Error != "" && !failedByItself {
		return fmt.Errorf("%w: %s", err, exit.Error)
	}
	return cmp.Or(err, stopped)
}

// guard fails when the machine runs short of disk space or memory, before tasks would notice it.
func (s *step) guard(ctx context.Context) error {
	for {
		var disk unix.Statfs_t
		if err := filesystem.Stat(s.c.dir, &disk); err != nil {
			return err
		}
		free := int64(disk.Bavail) * disk.Bsize
		total, available := memory()
		switch {
		case free < stepReserve:
			return fmt.Errorf("%w: the disk of %s has only %s left, and a step must leave %s free: see `meshswarm "+
				"system df`", unix.ENOSPC, s.r.runtimes.dir, units.BytesSize(float64(free)),
				units.BytesSize(stepReserve))
		case available < 2*leastMemory(total):
			return fmt.Errorf("out of memory: the machine has only %s left, and tasks come first",
				units.BytesSize(float64(available)))
		}
		if ctxtime.Sleep(ctx, 20*time.Millisecond) != nil {
			return nil
		}
	}
}

// connect starts a sandbox in the container's network. A goroutine of g serves it until ctx ends, and removes it.
func (s *step) connect(ctx context.Context, g *errgroup.Group) (err error) {
	box := &ctr{dir: s.r.runtimes.dir.path("c", newID()[:12])}
	stop := func() (shim.Exit, error) { return shim.Exit{}, nil }
	remove := func() error {
		_, err := stop()
		return errors.Join(err, userns.RemoveAll(box.dir))
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("connect the step to the network: %w", err), remove())
		}
	}()
	device := sandbox.DeviceSpec{ // RFC 7335: these addresses are for the inside of a host
		Name: "eth0", NetworkID: "build", Default: true, MTU: 1500,
		Addrs:    []netip.Prefix{netip.MustParsePrefix("192.0.0.6/30")},
		Gateways: []netip.Addr{netip.MustParseAddr("192.0.0.5")},
	}
	if ipaddr.IsIPv6Only() {
		device.Addrs = append(device.Addrs, ipaddr.TaskPrefix(device.Addrs[0]))
		device.Gateways = append(device.Gateways, ipaddr.TaskAddr(device.Gateways[0]))
	}
	spec := shim.Spec{Args: []string{"sandbox", box.dir}, Build: true}
	if s.r.runtimes.plain() {
		spec.Args, s.c.sandbox = slices.Insert(spec.Args, 1, sandbox.PairsArg), box.dir
		spec.Plain = &shim.Plain{Write: []string{box.dir}, Unconfined: s.r.runtimes.configured == UnconfinedRuntime}
	}
	if err := cmp.Or(
		os.Mkdir(box.dir, 0o700),
		sandbox.Spec{Devices: []sandbox.DeviceSpec{device}}.Write(box.dir),
		spec.Write(box.dir),
	); err != nil {
		return err
	}
	if spec.Plain != nil {
		_, err = shim.Start(box.dir, nil, nil)
	} else {
		_, err = s.c.shim().Spawn(context.WithoutCancel(ctx), box.dir)
	}
	if err != nil {
		return err
	}
	kill, err := box.attend()
	if err != nil {
		return err
	}
	stop = kill
	patience, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	h, err := sandbox.RequestHandover(patience, box.dir)
	if err != nil {
		return err
	}
	g.Go(func() error { return errors.Join(s.r.egress(ctx, h, s.Filter, s.r.log), h.Close(), remove()) })
	return nil
}

// work makes the mounts, runs the command, and ends the processes that it has left.
func (s *step) work(ctx context.Context) error {
	if err := s.mount(ctx); err != nil {
		return err
	}
	spec, err := shim.ReadSpec(s.c.dir)
	if err != nil {
		return err
	}
	o := container.ExecOptions{User: s.User, WorkingDir: s.Dir, Cmd: s.Args}
	o.Env = slices.Concat([]string{"HOSTNAME"}, s.Env, s.secretEnv) // without a value, a variable is taken away
	if len(s.secretEnv) > 0 {
		o.Cmd = secretenv.Command(o.Cmd)
	}
	process, err := s.r.launcher.execProcess(s.c, o, spec)
	if err != nil {
		return err
	}
	streams, err := openStreams(nil, nil, whileThere(s.Output), nil)
	if err != nil {
		return err
	}
	defer streams.close()
	defer streams.finish()
	defer s.stop() // first: a process that is left may write for ever
	streams.theirs.Stderr = streams.theirs.Stdout
	switch code, err := s.c.shim().Exec(ctx, process, false, streams.theirs, func(int) { streams.given() }); {
	case err != nil:
		return err
	case code != 0:
		return exitCode(code)
	case s.gVisor:
		return s.readUpper(ctx)
	}
	return nil
}

// readUpper takes what was written out of gVisor.
func (s *step) readUpper(ctx context.Context) (err error) {
	if err := s.r.files.runProgram(ctx, s.c, archive.Request{Do: archive.Sweep}, nil, nil); err != nil {
		return fmt.Errorf("end the step's processes: %w", err)
	}
	file := filepath.Join(s.c.dir, "upper.tar")
	if err = writeUpper(ctx, s.c, file); err == nil {
		s.written, err = os.Open(file)
	}
	if err == nil {
		s.upper, err = archive.ReadUpper(s.written)
	}
	if err != nil {
		return fmt.Errorf("read the changed files: %w", err)
	}
	return s.findCapabilities(ctx)
}

// findCapabilities completes the file capabilities of the executables that a step has changed. gVisor's archive omits
// some. gVisor also sees none of the image's, so a file would lose them when only its mode changes.
func (s *step) findCapabilities(ctx context.Context) error {
	names, answer := s.upper.Executables(), &bytes.Buffer{}
	if names == "" {
		return nil
	}
	err := s.r.files.runProgram(ctx, s.c, archive.Request{Do: archive.Capabilities}, strings.NewReader(names), answer)
	if err := cmp.Or(err, s.upper.SetCapabilities(answer)); err != nil {
		return fmt.Errorf("read the capabilities of files: %w", err)
	}
	image, done, err := s.r.images.steps().Files(ctx, s.Image)
	if err != nil {
		return err
	}
	defer done()
	return s.upper.Inherit(func(name string, h tar.Header) (string, error) {
		old, err := fs.Lstat(image, name[1:])
		if err != nil || !old.Mode().IsRegular() {
			return "", nil
		}
		if old.Size() != h.Size || old.ModTime().Unix() != h.ModTime.Unix() { // the step has written to it
			return "", nil
		}
		if uid, gid := ownerOf(old); uid != h.Uid || gid != h.Gid {
			return "", nil // Linux drops them, too
		}
		return image.(capable).Capabilities(ctx, name[1:])
	})
}

// capable is what imagestore.Steps.Files returns.
type capable interface {
	Capabilities(ctx context.Context, name string) (string, error)
}

// exitCode is the error of a command that has failed.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit code ", int(c)) }
