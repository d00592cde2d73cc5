package supervisor

import (
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
)

// unchanged is -1 as an ID.
const unchanged = ^uint32(0)

// ids are the user or the group IDs of a thread. The rules are those of Linux's kernel/sys.c; privileged means that the
// thread has CAP_SETUID, or CAP_SETGID.
type ids struct{ real, effective, saved, fs uint32 }

func (i ids) has(id uint32) bool { return id == i.real || id == i.effective || id == i.saved }

func or(id, old uint32) uint32 {
	if id == unchanged {
		return old
	}
	return id
}

// set is setuid.
func (i *ids) set(privileged bool, id uint32) unix.Errno {
	switch {
	case id == unchanged:
		return unix.EINVAL
	case privileged:
		i.real, i.saved = id, id
	case id != i.real && id != i.saved:
		return unix.EPERM
	}
	i.effective, i.fs = id, id
	return 0
}

// setRE is setreuid.
func (i *ids) setRE(privileged bool, real, effective uint32) unix.Errno {
	next := ids{real: or(real, i.real), effective: or(effective, i.effective), saved: i.saved}
	realAllowed := next.real == i.real || next.real == i.effective
	allowed := realAllowed && i.has(next.effective)
	if !privileged && !allowed {
		return unix.EPERM
	}
	effectiveLeavesReal := effective != unchanged && effective != i.real
	if real != unchanged || effectiveLeavesReal {
		next.saved = next.effective
	}
	next.fs = next.effective
	*i = next
	return 0
}

// setRES is setresuid.
func (i *ids) setRES(privileged bool, real, effective, saved uint32) unix.Errno {
	next := ids{real: or(real, i.real), effective: or(effective, i.effective), saved: or(saved, i.saved), fs: i.fs}
	allowed := i.has(next.real) && i.has(next.effective) && i.has(next.saved)
	if !privileged && !allowed {
		return unix.EPERM
	}
	if next != *i || effective != unchanged {
		next.fs = next.effective
	}
	*i = next
	return 0
}

// setFS is setfsuid, which returns the ID before, and never an error.
func (i *ids) setFS(privileged bool, id uint32) (old uint32) {
	old = i.fs
	if privileged || i.has(id) {
		i.fs = or(id, old)
	}
	return old
}

// credentials are the emulated IDs of a thread. Of the capabilities, only those to change IDs matter here.
type credentials struct {
	user, group ids
	groups      []uint32 // sorted, and never changed
	// permitted and effective are masks of capabilities. The thread also needs them in reality.
	permitted, effective uint32
	keepCaps             bool
}

func credentialsOf(u specs.User) credentials {
	c := credentials{
		user: ids{u.UID, u.UID, u.UID, u.UID}, group: ids{u.GID, u.GID, u.GID, u.GID},
		groups: slices.Sorted(slices.Values(u.AdditionalGids)),
	}
	const setuid = false
	c.exec(setuid)
	return c
}

// userChanged adapts the capabilities to a change of the user IDs, as capabilities(7) describes.
func (c *credentials) userChanged(old ids) {
	if old.has(0) && !c.user.has(0) && !c.keepCaps {
		c.permitted, c.effective = 0, 0
	}
	switch {
	case old.effective == 0 && c.user.effective != 0:
		c.effective = 0
	case old.effective != 0 && c.user.effective == 0:
		c.effective = c.permitted
	}
}

// exec is the start of another program, which may be set-user-ID root.
func (c *credentials) exec(setuid bool) {
	if setuid {
		c.user.effective = 0
	}
	for _, i := range []*ids{&c.user, &c.group} {
		i.saved, i.fs = i.effective, i.effective
	}
	c.permitted = 0
	c.effective = 0
	c.keepCaps = false
	if c.user.has(0) {
		c.permitted = ^uint32(0)
	}
	if c.user.effective == 0 {
		c.effective = c.permitted
	}
}
