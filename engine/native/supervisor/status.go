package supervisor

import (
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// statusFile is an open /proc/PID/status, in which the kernel names the only real user.
type statusFile struct {
	fd   int64
	user identity
}

var (
	statusPath = lazyregexp.New(`^/proc/(?:\d+/task/)?(\d+)/status$`)
	statusIDs  = lazyregexp.New(`(?m)^Uid:.*\nGid:.*\n`)
)

// enteringStatus prepares the correction of a call that opens or reads the status of a process.
func (t *Tracer) enteringStatus(th *thread, c call) {
	switch c.number {
	case sysOpen:
		t.openingStatus(th, readText(th.id, c.args[0]))
	case unix.SYS_OPENAT:
		t.openingStatus(th, readText(th.id, c.args[1]))
	case unix.SYS_READ:
		file := th.status
		if file == nil || int64(c.args[0]) != file.fd {
			return
		}
		th.status = nil
		th.correct = func(length int64) int64 { return correctStatus(th.id, c, length, file.user) }
	}
}

func (t *Tracer) openingStatus(th *thread, name string) {
	th.status = nil
	match := statusPath.FindStringSubmatch(name)
	if match == nil {
		return
	}

	pid, _ := strconv.Atoi(match[1])
	if user, found := t.s.users.find(pid); found {
		th.correct = func(fd int64) int64 {
			th.status = &statusFile{fd, user}
			return fd
		}
	}
}

// correctStatus puts a user into the beginning of a status that a call has read, and returns its new length. What no
// longer fits into the buffer is lost, but these programs stop reading at the user.
func correctStatus(tid int, c call, length int64, user identity) int64 {
	if length <= 0 {
		return length
	}
	text := make([]byte, length)
	if read(tid, c.args[1], text) != 0 {
		return length
	}

	ids := fmt.Appendf(nil, "Uid:\t%[1]d\t%[1]d\t%[1]d\t%[1]d\nGid:\t%[2]d\t%[2]d\t%[2]d\t%[2]d\n", user.uid, user.gid)
	text = statusIDs.ReplaceAllLiteral(text, ids)
	text = text[:min(uint64(len(text)), c.args[2])]
	if errno := write(tid, c.args[1], text); errno != 0 {
		return failure(errno)
	}
	return int64(len(text))
}
