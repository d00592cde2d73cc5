package filesystem

import (
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// getUserQuota is QCMD(Q_GETQUOTA, USRQUOTA) of quotactl(2).
	getUserQuota = 0x800007 << 8
	// quotaBlock is the unit of a quota's limits on space, in bytes.
	quotaBlock = 1024
)

// quota is struct if_dqblk of quotactl(2). A limit of 0 means none.
type quota struct {
	hardBlocks, softBlocks, usedBytes  uint64
	hardInodes, softInodes, usedInodes uint64
	_                                  [3]uint64
}

// Stat is statfs(2), except that it describes the account's quota if that leaves less room than the file system has.
// It sees quotas on local disks since Linux 5.14, but not those of a file server.
func Stat(path string, s *unix.Statfs_t) error {
	if err := unix.Statfs(path, s); err != nil {
		return err
	}
	if asksForQuota() {
		quotaOf(path).limit(s)
	}
	return nil
}

// asksForQuota is false for root, which may exceed its quota, and under a seccomp filter: systemd's SystemCallFilter
// kills a process that calls quotactl_fd.
var asksForQuota = sync.OnceValue(func() bool {
	mode, _ := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0) // it fails if the kernel has no seccomp
	return os.Geteuid() != 0 && mode <= 0
})

// quotaOf returns the account's quota on the file system of a path. It has no limits if it cannot be read.
func quotaOf(path string) (q quota) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return quota{}
	}
	defer unix.Close(fd)
	_, _, errno := unix.Syscall6(unix.SYS_QUOTACTL_FD, uintptr(fd), getUserQuota, uintptr(os.Geteuid()),
		uintptr(unsafe.Pointer(&q)), 0, 0)
	if errno != 0 {
		return quota{}
	}
	return q
}

// limit lowers the space and the inodes in s to the quota.
func (q quota) limit(s *unix.Statfs_t) {
	if most := lowerLimit(q.softBlocks, q.hardBlocks) * quotaBlock; most > 0 && s.Bsize > 0 {
		size := uint64(s.Bsize)
		if free := (most - min(most, q.usedBytes)) / size; free < s.Bavail {
			s.Blocks, s.Bfree, s.Bavail = max(1, min(s.Blocks, most/size)), free, free
		}
	}
	if most := lowerLimit(q.softInodes, q.hardInodes); most > 0 {
		isUnlimited := s.Files == 0
		if free := most - min(most, q.usedInodes); free < s.Ffree || isUnlimited {
			s.Files, s.Ffree = most, free
		}
	}
}

// lowerLimit returns the limit that a node can stay at. A soft limit turns into a hard one after some days.
func lowerLimit(soft, hard uint64) uint64 {
	if soft == 0 || hard == 0 {
		return max(soft, hard)
	}
	return min(soft, hard)
}
