package supervisor

import (
	"path"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// demand is what a program asks of the owners of files.
type demand uint8

const (
	anyOwner demand = iota
	// rootOwns: while it can act as root, it refuses files of other users.
	rootOwns
	// userOwns: it refuses files that are not its user's. With userOwnsAtStart, it only looks before it begins to work.
	userOwns
	userOwnsAtStart
	// userOwnsRepository is userOwnsAtStart for directories and .git. Git keeps the owners of other files in its index,
	// so these must not seem to change.
	userOwnsRepository
	// processOwners is userOwns for a program that also takes the user of a process from its directory in /proc.
	processOwners
	// processUsers: it takes the user of a process from its file status in /proc.
	processUsers
	// severalOwners: it tells users apart by their files, which no answer can replace. With severalUnlessRoot, it can
	// do without that if the files are root's.
	severalOwners
	severalUnlessRoot
)

// demands has the names of the programs that check owners.
var demands = [...]string{
	rootOwns:           "cron crond doas dropbear logrotate sshd sshd-auth sshd-session sudo sudoedit visudo",
	userOwns:           "local virtual", // of Postfix
	userOwnsRepository: "git git-daemon git-http-backend git-receive-pack git-upload-archive git-upload-pack",
	userOwnsAtStart:    "monit postgres postmaster ssh tmux",
	processOwners:      "start-stop-daemon",
	processUsers:       "userdel usermod",
	severalOwners:      "atd dovecot vsftpd",
	severalUnlessRoot:  "postfix",
}

const (
	// startCalls is how many system calls the start of a program may take. Git's is shorter, and more frequent.
	startCalls, gitCalls = 5000, 1000
	// maxCloses is how many calls of close in a row show that a process closes all possible descriptors. It may have a
	// million, so it runs freely until the filter stops it again.
	maxCloses = 256
)

// checker is the state of a thread whose program checks the owners of files. It is zero for other programs.
type checker struct {
	name          string
	demand        demand
	calls, closes int // system calls followed so far, and calls of close in a row
	// status is the file that a program with processUsers has opened and not read yet, or nil.
	status *statusFile
}

// checkerOf finds the program of a command line. BusyBox may have the name of its applet as an argument.
func checkerOf(line string) checker {
	first, rest, _ := strings.Cut(line, "\x00")
	name := path.Base(first)
	if strings.HasPrefix(name, "busybox") {
		name, _, _ = strings.Cut(rest, "\x00")
	}
	for d, names := range demands {
		for known := range strings.FieldsSeq(names) {
			if known == name {
				return checker{name: known, demand: demand(d)}
			}
		}
	}
	return checker{}
}

// inherited returns the checker of a new thread or process.
func (c checker) inherited() checker {
	if c.demand == userOwnsAtStart || c.demand == userOwnsRepository {
		return checker{}
	}
	return c
}

// shownOwner returns the owner that a thread should see for all files, and whether its system calls must be followed
// because the kernel would report another.
func (t *Tracer) shownOwner(th *thread) (o identity, follow bool) {
	o = th.identity()
	switch {
	case th.closes >= maxCloses:
	case th.demand == rootOwns:
		return identity{}, th.user.has(0) && t.s.owner != 0
	case th.demand == userOwns, th.demand == userOwnsAtStart && th.calls < startCalls,
		th.demand == userOwnsRepository && th.calls < gitCalls:
		return o, o.uid != t.s.owner
	case th.demand == processOwners, th.demand == processUsers:
		return o, true
	}
	return o, false
}

// entering prepares the correction of a followed thread's call, if that describes a file.
func (t *Tracer) entering(th *thread, c call) {
	if !c.wide() {
		t.s.noteUnmet("the 32-bit " + th.name)
		th.checker = checker{}
		return
	}
	th.calls, th.closes = th.calls+1, th.closes+1
	if c.number != unix.SYS_CLOSE {
		th.closes = 0
	}
	if th.demand == processUsers {
		t.enteringStatus(th, c)
		return
	}
	var name, file uint64 // addresses
	mode := unsafe.Offsetof(unix.Stat_t{}.Mode)
	owner := unsafe.Offsetof(unix.Stat_t{}.Uid)
	switch c.number {
	case sysStat, sysLstat:
		name, file = c.args[0], c.args[1]
	case unix.SYS_FSTAT:
		file = c.args[1]
	case unix.SYS_NEWFSTATAT:
		name, file = c.args[1], c.args[2]
	case unix.SYS_STATX:
		name, file = c.args[1], c.args[4]
		mode = unsafe.Offsetof(unix.Statx_t{}.Mode)
		owner = unsafe.Offsetof(unix.Statx_t{}.Uid)
	default:
		return
	}
	th.correct = func(result int64) int64 {
		if result != 0 {
			return result
		}
		if th.demand == userOwnsRepository && !maybeRepository(th.id, name, file+uint64(mode)) {
			return result
		}
		o, _ := t.shownOwner(th)
		if th.demand == processOwners {
			o = t.s.ownerInProc(readText(th.id, name), o)
		}
		return failure(write(th.id, file+uint64(owner), []identity{o}))
	}
}

// maybeRepository reports whether a file is a directory or named .git, given the addresses of its name and its mode.
func maybeRepository(tid int, name, modeAt uint64) bool {
	var mode [1]uint16
	isDir := read(tid, modeAt, mode[:]) == 0 && mode[0]&unix.S_IFMT == unix.S_IFDIR
	return isDir || path.Base(readText(tid, name)) == ".git"
}

// ownerInProc returns the user of the process that a path in /proc belongs to; for other paths, otherwise.
func (s *Supervisor) ownerInProc(name string, otherwise identity) identity {
	if rest, ok := strings.CutPrefix(name, "/proc/"); ok {
		pid, _ := strconv.Atoi(strings.TrimSuffix(rest, "/"))
		if o, found := s.users.find(pid); found {
			return o
		}
	}
	return otherwise
}
