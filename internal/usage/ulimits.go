package usage

import (
	"io/fs"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// MaxUlimits returns the highest ulimits that this process can give to others, by Docker's names. It leaves out those
// that have no bound.
func MaxUlimits(root fs.FS) map[string]uint64 {
	const inKernelOrder = "cpu fsize data stack core rss nproc nofile memlock as locks sigpending msgqueue nice " +
		"rtprio rttime"
	all := map[string]uint64{}
	var caps [2]unix.CapUserData
	_ = unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	// The capability counts only in the machine's own user namespace, which has all IDs.
	if caps[0].Effective&(1<<unix.CAP_SYS_RESOURCE) != 0 &&
		strings.Contains(Text(root, "proc/self/uid_map"), "4294967295") {
		if most, err := strconv.ParseUint(strings.TrimSpace(Text(root, "proc/sys/fs/nr_open")), 10, 64); err == nil {
			all["nofile"] = most
		}
		return all
	}
	for resource, name := range strings.Fields(inKernelOrder) {
		if own := (unix.Rlimit{}); unix.Getrlimit(resource, &own) == nil && own.Max != unix.RLIM_INFINITY {
			all[name] = own.Max
		}
	}
	return all
}
