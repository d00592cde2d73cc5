package shim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/native"
)

const (
	// fastestGrowth is how fast a container can use more memory, in bytes per second. The guard reads its usage again
	// before it can have reached the limit at this speed, but not more often than every minGuard: that bounds by how
	// much a container can exceed its limit.
	fastestGrowth = 1 << 30
	minGuard      = 50 * time.Millisecond
	maxGuard      = time.Second
)

// RuntimeMemory is how much gVisor may use for a container without that counting as the container's memory.
const RuntimeMemory = 64 << 20

// errNoUsage means that the memory of a container cannot be read, because it starts or has ended.
var errNoUsage = errors.New("the container's memory is not known")

// Usage reads how much memory a container uses. The zero value with a process ID is ready.
type Usage struct {
	// Pid is the container's first process; with gVisor, the sentry.
	Pid int
	// file is the path of gVisor's memory file, and its size the memory of all processes in the container, and of their
	// files in memory. These are not in the resident memory of the sentry, and only partly in that of other processes.
	file string
	// native: the container's processes are the machine's.
	native bool
	// tmpfs are the paths of its file systems in memory.
	tmpfs []string
}

// Read returns the usage in bytes. A result of at most enough may be a cheap overestimate; 0 asks for an exact one.
func (u *Usage) Read(enough int64) (int64, error) {
	if u.file == "" && !u.native {
		if err := u.find(); err != nil {
			return 0, err
		}
	}
	if u.native {
		return u.tree(enough)
	}
	var st syscall.Stat_t
	if err := syscall.Stat(u.file, &st); err != nil {
		return 0, errNoUsage
	}
	own, _, err := resident(u.Pid)
	return st.Blocks*512 + max(0, own-RuntimeMemory), err
}

// Overhead returns the bytes that the container's shim and gVisor use, which Read leaves out. Call it after Read.
func (u *Usage) Overhead() int64 {
	overhead, _, _ := resident(shimOf(u.Pid))
	if !u.native {
		sentry, _, _ := resident(u.Pid)
		overhead += min(sentry, RuntimeMemory)
	}
	return overhead
}

// find looks for gVisor's memory file.
func (u *Usage) find() error {
	program, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", u.Pid))
	if err != nil {
		return errNoUsage
	}
	name, _, _ := bytes.Cut(program, []byte{0})
	dir := shimDir(shimOf(u.Pid))
	spec, _ := ReadSpec(dir)
	inNative := dir != "" && spec.Native != nil // whatever it calls itself
	if len(program) == 0 && !inNative {
		return errNoUsage
	}
	u.native = !strings.HasPrefix(filepath.Base(string(name)), "runsc") || inNative
	if u.native {
		u.findTmpfs(dir)
		return nil
	}
	dir = fmt.Sprintf("/proc/%d/fd", u.Pid)
	files, err := os.ReadDir(dir)
	if err != nil {
		return errNoUsage
	}
	for _, f := range files {
		path := filepath.Join(dir, f.Name())
		if to, _ := os.Readlink(path); strings.HasPrefix(to, "/memfd:runsc-memory ") {
			u.file = path
			return nil
		}
	}
	return errNoUsage // the sentry has not made it yet
}

// findTmpfs looks for the file systems in memory of the container with this directory.
func (u *Usage) findTmpfs(dir string) {
	if bundle, err := ReadBundle(dir); dir != "" && err == nil {
		for _, m := range bundle.Mounts {
			if m.Type == "tmpfs" {
				u.tmpfs = append(u.tmpfs, m.Destination)
			}
		}
	}
}

// files returns the size of the files in the container's file systems in memory.
func (u *Usage) files() (total int64) {
	root, err := os.Open(fmt.Sprintf("/proc/%d/root", u.Pid))
	if err != nil {
		return 0
	}
	defer root.Close()
	for _, path := range u.tmpfs {
		fd, err := native.Root(root.Fd()).Open(path, unix.O_PATH)
		if st := (unix.Statfs_t{}); err == nil && unix.Fstatfs(fd, &st) == nil && st.Type == unix.TMPFS_MAGIC {
			total += int64(st.Blocks-st.Bfree) * st.Bsize
		}
		_ = unix.Close(fd)
	}
	return total
}

// tree returns the memory of the container's processes and of its files in memory. It first counts shared pages once
// for each process, which is cheap to read. Only if that sum is above enough does it read each process's exact share.
func (u *Usage) tree(enough int64) (int64, error) {
	if _, _, err := resident(u.Pid); err != nil {
		return 0, err
	}
	pids, files := Processes(u.Pid), u.files()
	if rough := total(footprints(pids, resident), files); rough <= enough || len(pids) == 1 {
		return rough, nil
	}
	return total(footprints(pids, proportional), files), nil
}

// footprint is the memory of a process: its own, and what it has mapped of files that are only in memory.
type footprint struct {
	pid               int
	anonymous, shared int64
}

func footprints(pids []int, read func(pid int) (anonymous, shared int64, err error)) (all []footprint) {
	for _, pid := range pids {
		anonymous, shared, _ := read(pid)
		all = append(all, footprint{pid, anonymous, shared})
	}
	return all
}

// certain returns footprints that never overestimate. A process's share of common pages grows when others exit, so one
// pass over exiting processes can count a page several times. The lower value of two passes does not.
func certain(pids []int, read func(pid int) (anonymous, shared int64, err error)) []footprint {
	all := footprints(pids, read)
	for i, again := range footprints(pids, read) {
		all[i].anonymous = min(all[i].anonymous, again.anonymous)
		all[i].shared = min(all[i].shared, again.shared)
	}
	return all
}

// total returns the memory of some processes, and of files in memory with this size.
func total(all []footprint, files int64) int64 {
	var own, mapped int64
	for _, p := range all {
		own, mapped = own+p.anonymous, mapped+p.shared
	}
	return own + max(mapped, files) // what is mapped may be these files
}

// victims returns the processes that have to end for the others to fit into a limit, the largest first.
func victims(all []footprint, files, limit int64) (pids []int) {
	slices.SortStableFunc(all, func(a, b footprint) int {
		return cmp.Compare(b.anonymous+b.shared, a.anonymous+a.shared)
	})
	for ; len(all) > 0 && total(all, files) > limit; all = all[1:] {
		pids = append(pids, all[0].pid)
	}
	return pids
}

// resident returns a process's resident anonymous memory, and its resident shared memory, which includes mapped tmpfs
// files.
func resident(pid int) (anonymous, shared int64, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, errNoUsage
	}
	return field(data, "RssAnon:"), field(data, "RssShmem:"), nil
}

// proportional is like resident, with the process' share of what it has in common with others.
func proportional(pid int) (anonymous, shared int64, err error) {
	if borrowsMemory(pid) { // asked first: if it has memory of its own now, it still has when that is read
		return 0, 0, nil
	}
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
	if err != nil {
		return resident(pid)
	}
	return field(data, "Pss_Anon:"), field(data, "Pss_Shmem:"), nil
}

// borrowsMemory reports whether a process has its parent's address space, as it does between vfork and exec. The kernel
// then reports all of that memory for both.
func borrowsMemory(pid int) bool {
	const addressSpace = 1 // KCMP_VM
	parent, _ := strconv.Atoi(procValue(pid, "status", "PPid:"))
	order, _, errno := unix.Syscall(unix.SYS_KCMP, uintptr(pid), uintptr(parent), addressSpace)
	return errno == 0 && order == 0
}

// field returns a number of a file in /proc that has kilobytes, in bytes.
func field(data []byte, name string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(value(data, name), " kB"), 10, 64)
	return n << 10
}

// guardMemory keeps the container within its limit of memory, until done is closed. It is for machines where no control
// group can do that. gVisor does not say which of its processes has the memory, so there the whole container ends.
func (s *shim) guardMemory(done <-chan struct{}) {
	limit := s.spec.MemoryLimit
	select {
	case <-s.started:
	case <-done:
		return
	}
	u := Usage{Pid: s.pid}
	var shown int64 // the rough usage when the container was last shown its exact one
	var ending []int
	idle := idleWatch{first: s.pid, spawned: &s.spawned}
	if s.spec.Native != nil {
		idle.list = openProcessList(s.pid)
		defer idle.list.close()
	}
	for room := int64(0); ; {
		idle.wait(UntilGrown(room), room)
		select {
		case <-done:
			return
		default:
		}
		room = 0
		rough, err := u.Read(math.MaxInt64)
		used := rough
		// An exact reading walks the page tables, so it is made only when it can make a difference.
		drift := max(rough-shown, shown-rough)
		needsExact := rough > limit || drift > limit/32
		if err == nil && u.native && needsExact {
			used, err = u.Read(0)
			shown = rough
			if s.used.Swap(used)>>20 != used>>20 {
				_ = s.showMemory(used)
			}
		}
		switch {
		case err != nil:
			idle.forget()
		case used <= limit:
			room = limit - used
		case !u.native:
			s.kill(outOfMemory(""))
			return
		default:
			idle.forget()
			next := victims(certain(Processes(s.pid), proportional), u.files(), limit)
			if slices.Contains(next, s.pid) {
				s.kill(outOfMemory(""))
				return
			}
			for _, pid := range next {
				if !slices.Contains(ending, pid) {
					s.killForMemory(pid)
				}
			}
			ending = next
		}
	}
}

// killForMemory ends one process of the container, and tells the engine.
func (s *shim) killForMemory(pid int) {
	s.ranOut.Store(true) // first: the container may end with this process
	_ = syscall.Kill(pid, syscall.SIGKILL)
	select {
	case s.ooms <- struct{}{}:
	default: // no engine is listening
	}
}

// showMemory writes the files in which the container's programs look for their memory: that of a control group, and
// /proc/meminfo. The texts keep their length, so that a reader never finds an empty file.
func (s *shim) showMemory(used int64) (err error) {
	var machine unix.Sysinfo_t
	_ = unix.Sysinfo(&machine)
	total := min(s.spec.MemoryLimit, int64(machine.Totalram)*int64(machine.Unit))
	sizes := map[string]int64{"MemTotal": total, "MemFree": max(0, total-used), "MemAvailable": max(0, total-used)}
	var meminfo strings.Builder
	for name := range strings.FieldsSeq("MemTotal MemFree MemAvailable Buffers Cached SwapCached Active Inactive " +
		"SwapTotal SwapFree Dirty Shmem Slab SReclaimable") {
		meminfo.WriteString(fmt.Sprintf("%-15s %12d kB\n", name+":", sizes[name]>>10))
	}
	for name, text := range map[string]string{
		"meminfo": meminfo.String(), "memory.max": fmt.Sprintln(s.spec.MemoryLimit),
	} {
		f, ferr := os.OpenFile(filepath.Join(s.dir, LimitsDir, name), os.O_CREATE|os.O_WRONLY, 0o644)
		if ferr == nil {
			_, ferr = f.WriteString(text)
			ferr = errors.Join(ferr, f.Chmod(0o644), f.Close())
		}
		err = errors.Join(err, ferr)
	}
	return err
}

// UntilGrown returns how long a memory guard may sleep when the usage can grow by bytes before it has to act.
func UntilGrown(bytes int64) time.Duration {
	return max(minGuard, min(maxGuard, time.Duration(bytes/(fastestGrowth/1000))*time.Millisecond))
}
