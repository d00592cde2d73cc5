package sandbox

import (
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// TrimMemory returns memory to the system that an idle process does not need: the heap's free pages, and the pages of
// the executable that only the start used. The page cache has those if they are needed again.
func TrimMemory() { TrimMemoryWith(TrimHeap) }

// TrimMemoryWith is TrimMemory with another function in the place of TrimHeap.
func TrimMemoryWith(trimHeap func()) {
	smaps, _ := os.ReadFile("/proc/self/smaps") // without it the executable's pages stay
	clean := cleanMappings(string(smaps))
	trimHeap()
	for _, m := range clean {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.addr, m.length, unix.MADV_DONTNEED)
	}
}

// TrimHeap collects the garbage, and returns the heap's free pages to the system.
func TrimHeap() {
	runtime.GC() // the buffers in a sync.Pool outlive one collection
	debug.FreeOSMemory()
}

type mapping struct{ addr, length uintptr }

// cleanMappings lists the read-only, private file mappings in /proc/PID/smaps that have no anonymous pages. A mapping
// that the dynamic linker has relocated has such pages, and would lose them.
func cleanMappings(smaps string) []mapping {
	var (
		out      []mapping
		last     mapping
		eligible bool // last is a read-only, private mapping of a file
	)
	for line := range strings.SplitSeq(smaps, "\n") {
		fields := strings.Fields(line)
		if m, ok := parseRange(fields); ok {
			last = m
			eligible = isReadOnlyFile(fields)
			continue
		}
		if eligible && slices.Equal(fields, []string{"Anonymous:", "0", "kB"}) {
			out = append(out, last)
		}
	}
	return out
}

// parseRange reads the first line of a mapping: "start-end perms offset dev inode path".
func parseRange(fields []string) (mapping, bool) {
	if len(fields) < 5 || len(fields[1]) != 4 {
		return mapping{}, false
	}
	from, to, found := strings.Cut(fields[0], "-")
	start, err := strconv.ParseUint(from, 16, 64)
	if !found || err != nil {
		return mapping{}, false
	}
	end, err := strconv.ParseUint(to, 16, 64)
	if err != nil || end <= start {
		return mapping{}, false
	}
	return mapping{addr: uintptr(start), length: uintptr(end - start)}, true
}

// isReadOnlyFile reports whether a line that parseRange accepts describes a read-only, private mapping of a file.
func isReadOnlyFile(fields []string) bool {
	perms := fields[1] // such as "r-xp"
	hasPath := len(fields) >= 6 && fields[5][0] == '/'
	return hasPath && perms[1] == '-' && perms[3] == 'p'
}
