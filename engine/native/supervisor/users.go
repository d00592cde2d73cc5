package supervisor

import (
	"strconv"
	"strings"
	"sync"
)

// identity is an effective user and group, in the order in which the kernel's structures have them.
type identity struct{ uid, gid uint32 }

func (c *credentials) identity() identity { return identity{c.user.effective, c.group.effective} }

// users has the identities of a container's threads, for the tracers of its other threads.
type users struct {
	status func(tid int) (field func(name string) string)

	mu  sync.Mutex
	all map[int]user // by the machine's thread ID
}

type user struct {
	identity
	inner int // the thread's ID in the container; zero until it is needed
}

func (u *users) set(th *thread) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if th.inside {
		u.all[th.id] = user{th.identity(), u.all[th.id].inner}
	}
}

func (u *users) remove(tid int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.all, tid)
}

// find returns the identity of a process by its ID in the container.
func (u *users) find(pid int) (_ identity, found bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for tid, known := range u.all {
		if known.inner == 0 {
			ids := u.status(tid)("NSpid")
			known.inner, _ = strconv.Atoi(ids[strings.LastIndexByte(ids, '\t')+1:])
			u.all[tid] = known
		}
		if known.inner == pid && pid != 0 {
			return known.identity, true
		}
	}
	return identity{}, false
}
