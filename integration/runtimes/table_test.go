package runtimes

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The reasons for differences.
const (
	ownKernel    = "each container has a kernel of its own, which knows only what happens in that container"
	oneOwner     = "the account has one user ID, so all files have one owner"
	noAttributes = "gVisor reads no extended attributes from an image"
	asBefore     = "services may rely on that"
	oneUser      = "the kernel checks permissions for the account's only user ID, not for the emulated one"
)

var sharingProbes = []probe{
	{name: "locks in a volume", run: contend, want: "busy; busy; busy; locked; busy; write lock 0+1 of pid 0; busy; " +
		"interrupted; written; locked; written; locked; locked; locked"},
	{name: "locks in a bind mount", run: contendWithMachine,
		want: "busy; write lock 5+0 of pid 0; locked; locked; held; exit 137"},
	{name: "locks in one container", want: "locked; locked; locked; busy; write lock 0+1 of the parent; busy; " +
		"locked; locked; locked; locked; busy; busy; locked",
		run: run("-v VOLUME:/data {probe} fcntl:/data/a fcntl:/data/a flock:/data/a child:fcntl:/data/a " +
			"child:holder:/data/a ofd:/data/a read:/data/a child:fcntl:/data/a child:fcntl:/data/a " +
			"fcntl:/data/b:shared ofd:/data/b:shared fcntl:/data/b flock:/data/a close flock:/data/a")},
	{name: "two appenders", run: appendAtOnce, want: "written; 30000"},
	{name: "shared mapping", run: shareMapping, want: "1; written / mapped; 2"},
	{name: "inotify", run: changeFromOutside, want: "watching; theirs mine",
		differs: map[kind]difference{gvisor: {"watching; mine", ownKernel}}},
}

var mountProbes = []probe{
	{name: "file in a volume", want: "content; written",
		run: run("-v VOLUME:/data -v HOSTDIR/a.conf:/data/a.conf {probe} read:/data/a.conf write:/data/b")},
	{name: "file before its volume", want: "content; written",
		run: run("-v HOSTDIR/a.conf:/data/a.conf -v VOLUME:/data {probe} read:/data/a.conf write:/data/b")},
	{name: "directory in the image's volume", want: "content; written",
		run: run("-v HOSTDIR:/data/conf {volume} read:/data/conf/a.conf write:/data/b")},
	{name: "config in a volume", want: "content",
		run: service("--config src=CONFIG,target=/data/a.conf --mount src=VOLUME,dst=/data {probe} read:/data/a.conf")},
	{name: "config in the image's volume", want: "content",
		run: service("--config src=CONFIG,target=/data/a.conf {volume} read:/data/a.conf")},
	{name: "secret in a tmpfs", want: "content; written",
		run: service("--secret src=SECRET,target=a --mount type=tmpfs,dst=/run {probe} " +
			"read:/run/secrets/a write:/run/b")},
	{name: "read-only", want: "write: read-only file system; write: read-only file system; written",
		run: run("--read-only -v VOLUME:/data {probe} write:/a write:/tmp/a write:/data/a"),
		differs: map[kind]difference{gvisor: {
			"write: read-only file system; written; written", "an empty /tmp is a tmpfs, and " + asBefore,
		}}},
	{name: "read-only without the mount point", want: "write: read-only file system; written",
		run: run("--read-only -v VOLUME:/missing/too {probe} write:/a write:/missing/too/a")},
	{name: "read-only without the working directory", want: "/missing; write: read-only file system",
		run: run("--read-only {workdir} cwd write:a")},
	{name: "read-only mount", want: "content; write: read-only file system",
		run: run("-v HOSTDIR:/data:ro {probe} read:/data/a.conf write:/data/b")},
	{name: "root directory with mode 0700", want: "written", run: run("--user 1000 {private} write:/tmp/a")},
}

var userProbes = []probe{
	{name: "owner of a secret", want: "101:101 400; content",
		run: service("--user 101:101 --secret src=SECRET,target=a,uid=101,gid=101,mode=0400 {probe} " +
			"owner:/run/secrets/a read:/run/secrets/a")},
	{name: "secret of the user that root becomes", want: "101:101 400; content",
		run: service("--secret src=SECRET,target=a,uid=101,gid=101,mode=0400 {probe} " +
			"become:101 owner:/run/secrets/a read:/run/secrets/a")},
	{name: "chown and change the user", want: "written",
		run: run("-v VOLUME:/data {probe} mkdir:/data/a chown:/data/a:1000 become:1000 write:/data/a/b")},
	{name: "two owners in a volume, for the next container", want: "7:7 700; 0:0 700; write: permission denied",
		run:     ownersStay,
		differs: map[kind]difference{emulated: {"8:8 700; 8:8 700; written", oneOwner}}},
	{name: "owners of two secrets", want: "101:101 400; 102:103 440; read: permission denied",
		run: service("--user 101:101 --secret src=SECRET,target=a,uid=101,gid=101,mode=0400 " +
			"--config src=CONFIG,target=/b,uid=102,gid=103,mode=0440 {probe} owner:/run/secrets/a owner:/b read:/b"),
		differs: map[kind]difference{emulated: {"101:101 400; 101:101 440; content", oneOwner}}},
	{name: "root's secret and volume for another user", want: "read: permission denied; write: permission denied",
		run: service("--user 101 --secret src=SECRET,target=a,mode=0400 --mount src=VOLUME,dst=/data {probe} " +
			"read:/run/secrets/a write:/data/a"),
		differs: map[kind]difference{
			emulated: {"content; written", oneOwner}, gvisor: {"content; written", asBefore}, plain: {},
		}},
	{name: "two owners", want: "7:7 700; 8:8 700",
		run:     run("{probe} mkdir:/a mkdir:/b chown:/a:7 chown:/b:8 owner:/a owner:/b"),
		differs: map[kind]difference{emulated: {"0:0 700; 0:0 700", oneOwner}}},
	{name: "a directory of another user", want: "write: permission denied",
		run:     run("{probe} mkdir:/a become:1000 write:/a/b"),
		differs: map[kind]difference{emulated: {"written", oneUser}}},
	{name: "owner by label", want: "1000:1000 700; written",
		run: run("--label meshswarm.owner=1000:1000 -v HOSTDIR:/data {probe} " +
			"mkdir:/data/a chown:/data/a:1000 become:1000 owner:/data/a write:/data/a/b")},
	{name: "no way back to root",
		run:  run("{probe} become:1000 effective:0 exec:/probe ids"),
		want: "effective: operation not permitted; user 1000 1000 1000, group 1000 1000 1000"},
	{name: "saved user",
		run:  run("{probe} effective:1000 ids effective:0 ids"),
		want: "user 0 1000 0, group 0 0 0; user 0 0 0, group 0 0 0"},
	{name: "setuid program", want: "user 1000 0 0, group 1000 1000 1000",
		run: run("--user 1000:1000 {probe} exec:/setuid ids")},
	{name: "setuid program without new privileges", want: "user 1000 1000 1000, group 1000 1000 1000",
		run: run("--user 1000:1000 --security-opt no-new-privileges {probe} exec:/setuid ids")},
	{name: "capabilities of root", want: "0xa80425fb", run: run("{probe} capabilities")},
	{name: "file capabilities", want: "0x0; 0x400",
		run: run("--user 1000 {probe} capabilities exec:/setcap capabilities"),
		differs: map[kind]difference{
			gvisor:   {"0x0; 0x0", noAttributes},
			emulated: {"0x0; 0x0", "file capabilities need a user namespace with a root, and only a task has one"},
		}},
	{name: "file capabilities in a task", want: "0x0; 0x400",
		run:     service("--user 1000 {probe} capabilities exec:/setcap capabilities"),
		differs: map[kind]difference{gvisor: {"0x0; 0x0", noAttributes}}},
	{name: "standard output of a user", want: "logged", run: run("--user 1000 {probe} stdout")},
}

var processProbes = []probe{
	{name: "no init", want: "process 1", run: run("{probe} pid")},
	{name: "init reaps", want: "child of process 1; reaped", run: run("--init {probe} pid orphans")},
	{name: "init stops", want: "ready; exit 143", run: stop("--init {probe} say:ready wait:600", "ready", 120)},
	{name: "signals", run: sendSignals, want: "listening; SIGHUP; SIGUSR1; SIGWINCH; SIGINT; SIGTERM"},
	{name: "stop signal", want: "listening; SIGUSR1",
		run: stop("--stop-signal SIGUSR1 {probe} signals:SIGUSR1", "listening", 120)},
	{name: "stop signal of the image", want: "listening; SIGQUIT",
		run: stop("{quit} signals:SIGQUIT", "listening", 120)},
	{name: "kill after the grace period", want: "listening; exit 137",
		run: stop("--stop-signal SIGUSR2 {probe} signals:none", "listening", 1)}, // the probe ignores this one
	{name: "health check that times out", want: "ended", run: run("{hanging} ended:/tmp"),
		recorded: true}, // on a busy machine Docker can leave one running
	{name: "follow a log of one file", want: "30 lines", run: follow("--log-opt max-size=4k")},
	{name: "follow a log of three files", want: "30 lines", run: follow("--log-opt max-size=4k --log-opt max-file=3")},
	{name: "terminal", want: "/dev/pts/0", run: run("--tty {probe} tty")},
	{name: "loopback without a network", want: "connected", run: run("{probe} loopback")},
	{name: "seccomp profile", want: "mkdir: no space left on device; written", run: denyMkdir},
}

var noShmmax = difference{
	"refused: the built-in container engine has no sysctl kernel.shmmax…", "gVisor cannot change this limit",
}

var limitProbes = []probe{
	{name: "shm", want: "64 MiB", run: run("{probe} size:/dev/shm"),
		differs: map[kind]difference{gvisor: {"half of the memory", "that is gVisor's default, and " + asBefore}}},
	{name: "shm size", want: "128 MiB", run: run("--shm-size 128m {probe} size:/dev/shm")},
	{name: "shmmax", want: "100000000",
		run:     run("--sysctl kernel.shmmax=100000000 {probe} read:/proc/sys/kernel/shmmax"),
		differs: map[kind]difference{gvisor: noShmmax}},
	{name: "shmmax for a user", want: "100000000",
		run:     run("--user 1000 --sysctl kernel.shmmax=100000000 {probe} read:/proc/sys/kernel/shmmax"),
		differs: map[kind]difference{gvisor: noShmmax}},
	{name: "memory as programs read it", want: "Java 256 MiB, Node.js 256 MiB",
		run: run("--memory 256m {probe} memory")},
	{name: "too much memory", want: "exit 137", run: run("--memory 128m {probe} allocate:320")},
	{name: "memory counts once while programs start", want: "spawned", run: run("--memory 128m {probe} spawn:80")},
	{name: "memory of one greedy child", want: "signal: killed; lives; exit 137; OOMKilled true", run: loseChild,
		differs: map[kind]difference{gvisor: {
			"exit 137; OOMKilled true", "gVisor does not say which process has the memory",
		}}},
	{name: "memory of a task's greedy child", want: "signal: killed", run: loseChildOfTask, only: emulated},
	// A limit without control groups is checked at intervals, so the container stays for some of them.
	{name: "files are not memory", want: "filled; filled",
		run: run("--memory 128m {probe} fill:/a:136 fill:/tmp/a:136 wait:3")},
	{name: "core files", want: "-1:-1", run: run("--ulimit core=-1 {probe} limit:core")},
	{name: "open files", want: "1234:2345", run: run("--ulimit nofile=1234:2345 {probe} limit:nofile")},
	{name: "ulimit without a bound", want: "as much as there is", run: lockMemory,
		recorded: true}, // Docker cannot raise a limit on a machine whose root lacks CAP_SYS_RESOURCE
	{name: "ulimit without a bound in a task", want: "as much as there is", run: lockMemoryInTask, recorded: true},
	{name: "open files by default", want: "above 1024", run: run("{probe} limit:nofile:1024")},
}

// shareMapping lets two containers read what the other has written to a mapping, as SQLite does in WAL mode.
func shareMapping(t *testing.T, n node) string {
	line := n.fill(t, "-v VOLUME:/data {probe} map:/data/file ")
	first := n.start(t, line+"poke:1 say:mapped await:/data/done peek").until(t, "mapped")
	return n.start(t, line+"peek poke:2 write:/data/done").result() + " / " + first.result()
}

// ownersStay lets a container of another user look at what root has made and given away.
func ownersStay(t *testing.T, n node) string {
	line := n.fill(t, "-v VOLUME:/data {probe} ")
	return n.start(t, line+"mkdir:/data/a mkdir:/data/b chown:/data/a:7").result() +
		n.start(t, "--user 8:8 "+line+"owner:/data/a owner:/data/b write:/data/a/c").result()
}

func changeFromOutside(t *testing.T, n node) string {
	dir := n.MountDir(t)
	c := n.start(t, "-v "+dir+":/data {probe} watch:/data").until(t, "watching")
	put(t, dir, "theirs", "")
	return c.result()
}

// stop stops a container after its first line, with a grace period in seconds.
func stop(line, first string, grace int) func(*testing.T, node) string {
	return func(t *testing.T, n node) string {
		c := n.start(t, line).until(t, first)
		n.docker(t, "stop", "-t", fmt.Sprint(grace), c.container)
		return c.result()
	}
}

func sendSignals(t *testing.T, n node) string {
	c := n.start(t, "{probe} signals:SIGTERM").until(t, "listening")
	for name := range strings.FieldsSeq("SIGHUP SIGUSR1 SIGWINCH SIGINT SIGTERM") {
		n.docker(t, "kill", "--signal", name, c.container)
		c.until(t, name)
	}
	return c.result()
}

// follow reads a log through several rotations. The container waits for the reader after each line, so that no line
// is rotated away before a slow reader has it.
func follow(flags string) func(*testing.T, node) string {
	return func(t *testing.T, n node) string {
		dir := n.MountDir(t)
		c := n.start(t, flags+" -v "+dir+":/data {probe} lines:30:/data").until(t, "0")
		log := n.begin(t, "logs --follow "+c.container)
		for i := range 30 {
			log.until(t, fmt.Sprint(i))
			put(t, dir, fmt.Sprint(i), "")
		}
		lines := strings.Split(log.result(), "; ")
		if n.kind == docker { // version 20.10 sometimes repeats the line at a rotation
			lines = slices.Compact(lines)
		}
		return fmt.Sprint(len(lines), " lines")
	}
}

func denyMkdir(t *testing.T, n node) string {
	profile := put(t, t.TempDir(), "profile.json", `{"defaultAction": "SCMP_ACT_ALLOW",
		"syscalls": [{"names": ["mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28}]}`)
	return n.start(t, "--security-opt seccomp="+profile+" {probe} mkdir:/a write:/b").result()
}
