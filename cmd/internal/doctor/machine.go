package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/local"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/pointer"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// The checks of the machine. Each reads a file or makes a system call, and changes nothing.

// kernelNumber reads a number under /proc/sys. ok is false if this kernel does not have it.
func kernelNumber(name string) (n int64, ok bool) {
	text, err := os.ReadFile("/proc/sys/" + name)
	if err != nil {
		return 0, false
	}
	n, err = strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return n, err == nil
}

// checkProgram reports a finding only if this binary cannot run a node, or not as well as a release.
func checkProgram(context.Context) []finding {
	if err := local.CheckStatic("/proc/self/exe"); err != nil {
		return oneFinding("program", stateBroken, "", "%v", err)
	}
	info, _ := debug.ReadBuildInfo()
	if slices.Contains(pointer.Value(info).Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
		return oneFinding("program", stateLimited, "install a release, or build with CGO_ENABLED=0",
			"built with cgo: gVisor, in the built-in engine, allows itself more system calls")
	}
	return nil
}

// inContainer reports whether this process runs in a container, where the kernel's settings cannot be changed.
func inContainer() bool {
	_, docker := os.Stat("/.dockerenv")
	_, podman := os.Stat("/run/.containerenv")
	return docker == nil || podman == nil || os.Getenv("KUBERNETES_SERVICE_HOST") != ""
}

// onHost returns a command that changes the kernel's settings, and says where it has to run.
func onHost(fix string) string {
	if inContainer() {
		return "on the container's host: " + fix
	}
	return fix
}

func checkNamespaces(context.Context) []finding {
	const check = "user namespaces" // `node add` looks for this name, and runs the fix
	closed := local.FindClosure()
	if closed == nil {
		return oneFinding(check, stateOK, "", "available")
	}
	return []finding{{
		Check: check, State: stateLimited, Found: closed.Cause + ". The native runtime and rootless engines need them",
		Fix: closed.Command, ForRoot: closed.Command != "",
	}}
}

// checkCgroups says what the machine's control groups mean for limits on the node's engine.
func (d *doctor) checkCgroups(ctx context.Context) []finding {
	found, fix, lacks := findCgroups(os.DirFS("/sys/fs/cgroup"), os.Getuid(), local.Lingers(ctx))
	_, info, err := d.findEngine(ctx)
	builtin := agent.IsBuiltin(info) || d.usesBuiltin(ctx)
	if err == nil { // the engine knows best
		lacks = !info.CPUCfsQuota || !info.MemoryLimit || !info.PidsLimit
	}
	if inContainer() { // it has no systemd that could delegate them
		fix = ""
	}
	return cgroupFinding(found, fix, lacks, builtin)
}

// cgroupFinding words the result of checkCgroups. lacks says that the engine cannot use all limits of control groups.
func cgroupFinding(found, fix string, lacks, builtin bool) []finding {
	const check = "control groups"
	switch {
	case !lacks:
		return oneFinding(check, stateOK, "", "%s", found)
	case builtin:
		return oneFinding(check, stateLimited, fix, "%s: the built-in engine enforces --limit-memory and "+
			"--limit-pids itself, and a task with --limit-cpu waits for another node", found)
	}
	return oneFinding(check, stateLimited, fix, "%s: a task with a limit that the engine cannot enforce "+
		"(--limit-cpu, --limit-memory, --limit-pids) waits for another node", found)
}

// findCgroups describes the control groups of the machine, and reports whether an account lacks some of their limits.
func findCgroups(groups fs.FS, uid int, lingers bool) (found, fix string, lacks bool) {
	const seeRootStep = "see \"" + rootStepCheck + "\" below"
	controllers, err := fs.ReadFile(groups, "cgroup.controllers")
	if err != nil {
		if _, err := fs.Stat(groups, "memory"); err != nil {
			return "not mounted", "", true
		}
		return "version 1", "boot with systemd.unified_cgroup_hierarchy=1", uid != 0
	}
	if missing := local.MissingControllers(string(controllers)); len(missing) > 0 {
		return "version 2, but the kernel offers no controller for " + strings.Join(missing, ", "),
			"boot with cgroup_enable=" + strings.Join(missing, " cgroup_enable="), true
	}
	if uid == 0 {
		return "version 2", "", false
	}
	if _, err := fs.Stat(groups, "init.scope"); err != nil {
		return "version 2, but without systemd", "", true
	}
	if !lingers {
		return "version 2, but this account does not linger", seeRootStep, true
	}
	own := fmt.Sprintf("user.slice/user-%d.slice/user@%[1]d.service/cgroup.controllers", uid)
	delegated, _ := fs.ReadFile(groups, own) // without the file, nothing is delegated
	if missing := local.MissingControllers(string(delegated)); len(missing) > 0 {
		return "version 2, but this account may not limit " + strings.Join(missing, ", "), seeRootStep, true
	}
	return "version 2, delegated to this account", "", false
}

// checkPorts says which ports the node may open, and which published ports it has failed to open.
func (d *doctor) checkPorts(context.Context) []finding {
	const check = "published ports"
	first, known := kernelNumber("net/ipv4/ip_unprivileged_port_start")
	var out []finding
	for _, u := range portrange.Describe(d.node.PortErrors) {
		what := u.Port + " of a service is"
		if u.Count > 1 {
			what = fmt.Sprintf("%s and %d more ports of services are", u.Port, u.Count-1)
		}
		closed := finding{
			Check: check, State: stateLimited, Found: what + " not served here: " + u.Cause,
			Fix: "free it, or have the service publish another",
		}
		if !command.IsRoot() && u.Number < int(first) {
			closed.Fix, closed.ForRoot = state.AllowPorts(uint32(min(u.Number, 80))), true
		}
		out = append(out, closed)
	}
	if len(out) > 0 {
		return out
	}
	if command.IsRoot() || (known && first <= 80) {
		return oneFinding(check, stateOK, "", "all")
	}
	return []finding{{
		Check: check, State: stateLimited, Fix: state.AllowPorts(80), ForRoot: true,
		Found: fmt.Sprintf("from %d on: a lower one must be allowed on every node that publishes it", max(first, 1)),
	}}
}

func checkBuffers(context.Context) []finding {
	const check, want = "UDP buffers", 4 << 20
	n, ok := kernelNumber("net/core/rmem_max")
	if command.IsRoot() || !ok || n >= want {
		return oneFinding(check, stateOK, "", "large enough for the mesh and the tasks' devices")
	}
	return oneFinding(check, stateLimited,
		onHost(fmt.Sprintf("sudo sysctl net.core.rmem_max=%d net.core.wmem_max=%d", want, want)),
		"%s: fast connections between nodes lose packets when the machine is busy, and so do bursts from tasks "+
			"with veth devices", units.BytesSize(float64(n)))
}

func (d *doctor) checkFiles(context.Context) []finding {
	const check, want = "open files", 4096
	most := d.node.OpenFiles
	if most == 0 { // without a node, use the limit of a node that this process would start
		var limit unix.Rlimit
		if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
			return oneFinding(check, stateLimited, "", "unknown: %v", err)
		}
		most = limit.Max // Go programs raise the soft limit to the hard one
	}
	if most < want {
		return oneFinding(check, stateLimited, "raise the limit before the node starts: ulimit -n 65536, or "+
			"LimitNOFILE= of the unit", "%d: each connection through a published port needs two", most)
	}
	return oneFinding(check, stateOK, "", "up to %d", most)
}

func checkClock(context.Context) []finding {
	const check = "clock"
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	if err != nil {
		return oneFinding(check, stateOK, "", "set by the machine's owner (%v)", err)
	}
	if state == 5 || t.Status&unix.STA_UNSYNC != 0 { // TIME_ERROR
		return oneFinding(check, stateLimited, onHost("sudo timedatectl set-ntp true"),
			"not synchronized: nodes refuse each other's certificates when their clocks are hours apart")
	}
	return oneFinding(check, stateOK, "", "synchronised")
}

// checkDisk checks the node's data directory, or if it does not exist, the directory where it would be created.
func (d *doctor) checkDisk(context.Context) []finding {
	const check, want = "disk", 1 << 30
	dir := d.dataDir
	for {
		_, err := os.Stat(dir)
		if !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	var s unix.Statfs_t
	if err := filesystem.Stat(dir, &s); err != nil {
		return oneFinding(check, stateBroken, "choose another directory with --data-dir", "%s: %v", d.dataDir, err)
	}
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return oneFinding(check, stateBroken,
			"choose another directory with --data-dir", "%s is not writable", dir)
	}
	free := s.Bavail * uint64(s.Bsize)
	if free < want {
		return oneFinding(check, stateLimited, "free some space", "%s free at %s: a manager stops when its "+
			"disk is full", units.BytesSize(float64(free)), dir)
	}
	return oneFinding(check, stateOK, "", "%s free at %s", units.BytesSize(float64(free)), dir)
}

// checkNetworkDisk reports a finding if the data directory is on a file server.
func (d *doctor) checkNetworkDisk(context.Context) []finding {
	if !filesystem.OnNetwork(d.dataDir) {
		return nil
	}
	return oneFinding("file server", stateLimited, "give a new node a directory on a local disk with --data-dir",
		"%s is on the network: the node stalls when the server does, a quota there may leave less space than is "+
			"shown, and copies of a volume on the same server do not survive its loss", d.dataDir)
}

// wholeMTU is the MTU that the network needs to carry a task's full-sized packet with the mesh's headers.
const wholeMTU = 1500

func checkMTU(context.Context) []finding {
	const check = "MTU"
	list, err := net.Interfaces()
	if err != nil {
		return oneFinding(check, stateLimited, "", "unknown: %v", err)
	}
	var small []string
	for _, i := range list {
		if i.Flags&net.FlagUp != 0 && i.Flags&(net.FlagLoopback|net.FlagPointToPoint) == 0 && i.MTU < wholeMTU {
			small = append(small, fmt.Sprintf("%s %d", i.Name, i.MTU))
		}
	}
	if len(small) > 0 {
		return oneFinding(check, stateOK, "", "%s: packets between nodes are made smaller", strings.Join(small, ", "))
	}
	return oneFinding(check, stateOK, "", "%d or more", wholeMTU)
}
