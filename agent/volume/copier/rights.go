package copier

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/owners"
)

// rights are what the process may do with files.
type rights struct {
	// uid is the process's own user.
	uid uint32
	// single is set if the process can use no other user ID, and so cannot change owners.
	single bool
	// bare is set if it also lacks capabilities, so that even the modes of its own files restrict it.
	bare bool
}

func findRights() rights {
	if uid := os.Geteuid(); uid != 0 {
		return rights{uid: uint32(uid), single: true, bare: true}
	}
	ids, _ := os.ReadFile("/proc/self/uid_map")
	fields := strings.Fields(string(ids))
	return rights{single: len(fields) == 3 && fields[2] == "1"}
}

// unlock lets a process without capabilities read a file or a directory, which another runtime may have left with any
// mode. A record is the attribute in which package owners keeps a file's owner and mode. owner applies if the file has
// none.
func (s *scanner) unlock(f *file, path string, owner Owner) error {
	need := uint32(0o400)
	if f.is(unix.S_IFDIR) {
		need = 0o500
	}
	if !s.bare || s.volume.Machine || f.stat.Mode&need == need || !owners.CanKeep(f.stat.Mode) {
		return nil
	}
	if err := s.checkStill(f, path); err != nil { // afterwards, the file's time says nothing
		return err
	}
	fd, err := unix.Openat(f.dir, f.name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	note := func() {
		var st unix.Stat_t
		if unix.Fstat(fd, &st) == nil {
			s.unlocked[inode{uint64(st.Dev), st.Ino}] = st.Ctim.Nano()
		}
	}
	relock := owners.Unlock(owners.Path(fd), (*owners.Owner)(&owner))
	note()
	f.lockedMode = f.stat.Mode & 0o7777
	f.relock = func() {
		relock()
		note()
		_ = unix.Close(fd)
	}
	return nil
}

// unrecorded returns the owner that a file has unless its record says otherwise, and reports whether the tasks that
// used the file ran with a single real user. parent is the owner of its directory.
func (s *scanner) unrecorded(st *unix.Stat_t, parent Owner) (owner Owner, single bool) {
	seen := s.volume.Owner != nil && st.Uid == s.uid
	switch {
	case seen && owners.CanKeep(st.Mode):
		return *s.volume.Owner, true
	case seen || s.single:
		return parent, true
	}
	return Owner{st.Uid, st.Gid}, false
}
