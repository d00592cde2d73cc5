package runtimes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestSharedDatabases: in gVisor, two SQLite writers lose nothing, and a second MariaDB leaves the first one's files
// alone.
func TestSharedDatabases(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	lab.AsRoot(t, "start a node of another account")
	archive := applicationImages(t, "sqlite", "mariadb")
	n := startNode(t, gvisor, 1, archive)
	for name, n := range map[string]node{"our gofer": n, "directfs": startNode(t, native, 2, archive)} {
		for _, mode := range []string{"delete", "wal"} {
			t.Run("SQLite/"+name+"/"+mode, func(t *testing.T) {
				t.Parallel()
				line := n.fill(t, "--runtime runsc --entrypoint /app -v VOLUME:/data {sqlite} ")
				created := n.start(t, line+"create "+mode).result()
				a, b := n.start(t, line+"write a b"), n.start(t, line+"write b a")
				got := created + a.result() + b.result() + "; " + n.start(t, line+"check").result()
				if want := mode + "; " + mode + "; 600; ok"; got != want {
					t.Errorf("the mode, the rows and the integrity of the file: %q, want %q", got, want)
				}
			})
		}
	}
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		line := n.fill(t, "-v VOLUME:/data {mariadb}")
		awaitLog := func(c *command, text string) {
			lab.Eventually(t, patience, text, func() error {
				if out, err := n.Docker("", "logs", c.container); !strings.Contains(out, text) {
					return fmt.Errorf("%s %w", out, lab.ErrOr(err))
				}
				return nil
			})
		}
		first := n.start(t, line)
		awaitLog(first, "ready for connections")
		n.docker(t, "exec", first.container, "/app", "add", "1")
		awaitLog(n.start(t, line), "Can't lock aria control file") // it gives up half a minute later
		n.docker(t, "exec", first.container, "/app", "add", "2")
		if got := n.docker(t, "exec", first.container, "/app", "list"); got != "1\n2" {
			t.Errorf("the first server has the rows %q", got)
		}
	})
}

// contend lets a container try the locks that another one holds, and then wait for them. The holder gives up its POSIX
// lock by closing another descriptor of the file, and the others by closing theirs. It does not end.
func contend(t *testing.T, n node) string {
	line := n.fill(t, "--workdir /data -v VOLUME:/data {probe} ")
	n.start(t, line+"flock:a fcntl:b ofd:c flock:d:shared flock:. child:fcntl:e say:held await:first read:b "+
		"await:second close wait:600").until(t, "held")
	return n.start(t, line+"flock:a fcntl:b fcntl:c flock:d:shared flock:.:shared holder:b ofd:b:shared "+
		"fcntl:b:interrupt write:first fcntl:b:wait write:second flock:a:wait ofd:c:wait fcntl:e").result()
}

// contendWithMachine lets a container and this process try each other's locks, also after the container was killed.
func contendWithMachine(t *testing.T, n node) string {
	dir := n.MountDir(t)
	open := func(name string) uintptr {
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR|os.O_CREATE, 0)
		if err == nil {
			t.Cleanup(func() { _ = f.Close() })
			err = f.Chmod(0o666)
		}
		if err != nil {
			t.Fatal(err)
		}
		return f.Fd()
	}
	try := func(fd uintptr, start int64) (flock, fcntl error) {
		return unix.Flock(int(fd), unix.LOCK_EX|unix.LOCK_NB),
			unix.FcntlFlock(fd, unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: start})
	}
	if err := errors.Join(try(open("ours"), 5)); err != nil {
		t.Fatal(err)
	}
	theirs := open("theirs")
	c := n.start(t, "--workdir /data -v "+dir+":/data {probe} flock:ours holder:ours flock:theirs fcntl:theirs "+
		"say:held flock:ours:wait").until(t, "held")
	if flock, fcntl := try(theirs, 0); !errors.Is(flock, unix.EAGAIN) || !errors.Is(fcntl, unix.EAGAIN) {
		t.Errorf("the machine's process gets %v and %v for the container's locks, want EAGAIN", flock, fcntl)
	}
	n.docker(t, "kill", c.container)
	lab.Eventually(t, patience, "the end of the container's locks", func() error { return errors.Join(try(theirs, 0)) })
	return c.result()
}

// appendAtOnce lets two containers write to one log.
func appendAtOnce(t *testing.T, n node) string {
	line := n.fill(t, "--workdir /data -v VOLUME:/data {probe} ")
	n.start(t, line+"write:a await:b append:log:15000 write:done")
	return n.start(t, line+"write:b await:a append:log:15000 await:done count:log").result()
}
