package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/docker/docker/errdefs"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/meshswarm/meshswarm/engine/gvisor"
	"github.com/meshswarm/meshswarm/engine/native"
	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/userns"
)

// Names of the OCI runtimes in this program.
const (
	// BuiltinRuntime is gVisor.
	BuiltinRuntime = "runsc"
	// NativeRuntime runs containers in the machine's own kernel (engine/native).
	NativeRuntime = "native"
)

// Native is a runtime whose containers are processes of the machine's kernel: fast, and separated by namespaces and a
// filter of system calls.
type Native struct {
	Name string // native, crun or runc
	Path string // empty for the first, which is in this program
	// ids are the users that its containers can have.
	ids userns.IDs
}

// FindNative checks the program of an OCI runtime, unless that is NativeRuntime.
func FindNative(path string) (*Native, error) {
	if path == NativeRuntime {
		return &Native{Name: NativeRuntime, ids: userns.Available()}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	full, err := exec.LookPath(path)
	if err != nil {
		return nil, fmt.Errorf("OCI runtime: %w: there are native, gvisor, %s, %s, and the programs crun and runc",
			err, LandlockRuntime, UnconfinedRuntime)
	}
	if full, err = filepath.Abs(full); err != nil {
		return nil, err
	}
	out, err := exec.CommandContext(ctx, full, "--version").Output()
	name, _, _ := strings.Cut(string(out), " version ")
	known := name == "crun" || name == "runc"
	if err != nil || !known {
		return nil, fmt.Errorf("OCI runtime: %s is neither crun nor runc", path)
	}
	return &Native{Name: name, Path: full, ids: userns.Available()}, nil
}

// Limits returns what containers cannot do with this runtime and this account, in a sentence; empty: nothing.
func (n *Native) Limits() string {
	if !n.ids.Single() {
		return ""
	}
	const emulated = "Users are emulated, and those inside one task are not separated from each other. "
	if _, err := userns.Range(); err != nil && !errors.Is(err, userns.ErrNoRange) {
		return emulated + "The account has a range of user IDs for real ones, but " + err.Error()
	}
	return emulated + "For real ones, " + realUsers
}

// realUsers is the remedy that messages offer for the limits of an account with a single user ID.
const realUsers = "give the account a range of user IDs (newuidmap, /etc/subuid and /etc/subgid; " +
	"see docs/reference/rootless.md)"

// runtimes knows which runtime runs the engine's containers, and with which user IDs. Once find has returned, only the
// field allowed changes.
type runtimes struct {
	dir engineDir
	// configured is Config.Runtime.
	configured string
	format     format
	// program is the path of a copy of this binary, which is kept while containers use it. Started by that path, the
	// binary acts as gVisor.
	program string
	// native is the runtime of containers that do not ask for gVisor; nil: gVisor. ids are the users that they can
	// have.
	native *Native
	ids    userns.IDs
	// allowed is set while the machine is known to allow containers.
	allowed atomic.Bool
}

// Runtime returns the name of the runtime that containers run with, and what they cannot do with it.
// Both are empty for gVisor with namespaces.
func (rt *runtimes) Runtime() (name, limits string) {
	if rt.plain() {
		return rt.configured, PlainLimits(rt.configured)
	} else if rt.native == nil {
		return "", ""
	}
	return rt.native.Name, rt.native.Limits()
}

// command is the command line with global flags. Containers are in the cgroup of their shim.
func (n *Native) command(program, state string) []string {
	switch n.Name {
	case NativeRuntime:
		return []string{program}
	case "crun":
		return []string{n.Path, "--root", state, "--cgroup-manager=disabled"}
	}
	return []string{n.Path, "--root", state, "--log", "/dev/null"} // errors also go to standard error
}

// driver is the storage driver that Docker's API shows for a runtime; nil is gVisor.
func (n *Native) driver() string {
	if n == nil {
		return "erofs"
	}
	return "overlayfs"
}

// find prepares the runtimes, and decides which users containers have.
func (rt *runtimes) find() (err error) {
	rt.ids, _ = usersOf(string(rt.dir), rt.configured) // Obstacle reports it
	if rt.plain() {
		rt.ids = userns.None()
	} else if rt.configured != "" {
		if rt.native, err = FindNative(rt.configured); err != nil {
			return err
		}
		rt.native.ids = rt.ids
	}
	usesRange := os.Getuid() != 0 && !rt.ids.Single()
	if usesRange && !rt.format.Range {
		rt.format.Range = true
		if err := rt.format.write(string(rt.dir)); err != nil {
			return err
		}
	}
	rt.program, err = gvisor.Install(rt.dir.path("runsc"))
	return err
}

// removeOld removes the programs of earlier builds that no container uses any more.
func (rt *runtimes) removeOld(containers map[string]*ctr) error {
	used := map[string]bool{rt.program: true}
	for _, c := range containers {
		if s, err := shim.ReadSpec(c.dir); err == nil && c.Running && len(s.Runtime) > 0 {
			used[s.Runtime[0]] = true
		}
	}
	return gvisor.RemoveOthers(rt.dir.path("runsc"), used)
}

// of returns the runtime of a container's next start, or nil for gVisor. A container with an archive from `docker cp`
// (ctr.written) stays in gVisor, because no other runtime reads that archive.
func (rt *runtimes) of(c *ctr) *Native {
	if _, err := os.Stat(c.written()); err == nil || c.HostConfig.Runtime == BuiltinRuntime {
		return nil
	}
	return rt.native
}

// name is the engine's own runtime, as `docker info` and `docker run --runtime` name it.
func (rt *runtimes) name() string {
	if rt.native == nil {
		return cmp.Or(rt.configured, BuiltinRuntime)
	}
	return cmp.Or(rt.native.Path, rt.native.Name)
}

// checkRuntime refuses a container that its runtime cannot run as described. A container cannot choose less isolation
// than the engine's own runtime gives.
func (l *launcher) checkRuntime(c *ctr) error {
	if name := c.HostConfig.Runtime; name != "" && name != BuiltinRuntime && name != l.runtimes.name() {
		return refuse(fmt.Sprintf("runtime %q on this node", name),
			"leave out --runtime, or ask for gVisor with --runtime "+BuiltinRuntime)
	}
	if l.runtimes.plain() {
		if err := l.checkPlain(c); err != nil {
			return err
		}
	}
	if _, _, err := labelledOwner(c.Config.Labels); err != nil {
		return errdefs.InvalidParameter(err)
	}
	if _, err := seccompProfile(c, &specs.Process{Capabilities: &specs.LinuxCapabilities{}}); err != nil {
		return err
	}
	for _, u := range c.HostConfig.Ulimits {
		if native.Resource("RLIMIT_"+strings.ToUpper(u.Name)) < 0 {
			return errdefs.InvalidParameter(fmt.Errorf("there is no ulimit %q", u.Name))
		}
	}
	for name := range c.HostConfig.Sysctls {
		if err := checkSysctl(c, name, l.runtimes.of(c) == nil); err != nil {
			return err
		}
	}
	if c.Direct {
		return nil
	}
	if n := l.runtimes.of(c); n != nil {
		if n.Path != "" && c.Config.Domainname != "" {
			return refuse("domain names with "+n.Name, useNative)
		}
		return nil
	}
	image, _ := l.images.Get(c.Image)
	if arch := image.Config.Architecture; arch == "386" || arch == "arm" {
		instead := useNative
		if c.build {
			instead += " and " + realUsers
		}
		return refuse("32-bit programs in gVisor", "the image is for linux/"+arch+"; take a 64-bit one, or "+instead)
	}
	if len(c.HostConfig.MaskedPaths)+len(c.HostConfig.ReadonlyPaths) > 0 {
		return refuse("masked or read-only paths in gVisor", useNative)
	}
	if err := gvisor.Check(); err != nil && l.runtimes.native != nil { // else the start fails, and the node says why
		return errdefs.NotImplemented(err)
	}
	return nil
}

const useNative = "use the native runtime (`meshswarm up --oci-runtime native`)"

// checkSysctl refuses a setting of the kernel that is not the container's own.
func checkSysctl(c *ctr, name string, gVisor bool) error {
	within := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	sharesNetwork := c.HostConfig.NetworkMode.IsHost() || c.HostConfig.NetworkMode.IsContainer()
	switch {
	case strings.Contains(name, "/"):
	case within("net.") && !c.Direct && sharesNetwork:
		return errdefs.InvalidParameter(fmt.Errorf("the sysctl %s needs a network of the container's own", name))
	case within("net."):
		return nil
	case slices.ContainsFunc([]string{"kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."}, within):
		if gVisor {
			return refuse("sysctl "+name+" in gVisor", "leave it out, or "+useNative)
		}
		return nil
	}
	return errdefs.InvalidParameter(fmt.Errorf("the sysctl %s is the whole machine's: set it there", name))
}
