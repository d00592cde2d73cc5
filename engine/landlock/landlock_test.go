package landlock

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The test binary is also the confined process: "try WHAT ARG" prints the result.
func TestMain(m *testing.M) {
	Main()
	if len(os.Args) == 4 && os.Args[1] == "try" {
		fmt.Print(try(os.Args[2], os.Args[3]))
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func try(what, arg string) (err error) {
	pid, _ := strconv.Atoi(arg)
	switch what {
	case "read":
		_, err = os.ReadFile(arg)
	case "write":
		err = os.WriteFile(arg, nil, 0o600)
	case "move":
		err = os.Rename(arg, filepath.Join(filepath.Dir(arg), "below", "moved"))
	case "tcp", "unix":
		_, err = net.Dial(what, arg)
	case "trace":
		err = unix.PtraceSeize(pid)
	case "signal":
		err = unix.Kill(pid, 0)
	case "capabilities":
		status, _ := os.ReadFile("/proc/self/status")
		if strings.Contains(string(status), "CapPrm:\t0000000000000000") {
			err = unix.EPERM
		}
	}
	if errors.Is(err, os.ErrPermission) {
		return errors.New("denied")
	}
	return err
}

// TestConfined plays a process that a container has taken over, beside files and sockets that stand for the node's.
func TestConfined(t *testing.T) {
	if err := Check(); err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	socket, socketErr := net.Listen("unix", in("socket"))
	if err := errors.Join(err, socketErr,
		os.MkdirAll(in("volume/below"), 0o700), os.Mkdir(in("config"), 0o700), os.WriteFile(in("key"), nil, 0o600),
		os.WriteFile(in("volume/a"), nil, 0o600), os.WriteFile(in("config/a"), nil, 0o600),
		os.Symlink(in("key"), in("volume/link")),
	); err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	defer socket.Close()
	node := strconv.Itoa(os.Getpid())
	for _, tt := range []struct {
		what, arg string
		// since is the version of Landlock that denies it; 0: none does.
		since int
	}{
		{"write", in("volume/b"), 0},
		{"move", in("volume/a"), 0},
		{"read", in("config/a"), 0},
		{"write", in("config/a"), 2},
		{"read", in("key"), 2},
		{"write", in("new"), 2},
		{"read", in("volume/link"), 2},
		{"read", in("volume/../key"), 2},
		{"read", "/proc/" + node + "/root" + in("key"), 2},
		{"read", "/proc/" + node + "/environ", 2},
		{"trace", node, 2},
		{"capabilities", "", 2},
		{"tcp", tcp.Addr().String(), 4},
		{"signal", node, 6},
		{"unix", in("socket"), 9},
	} {
		if Version() < tt.since {
			continue
		}
		var out strings.Builder
		cmd := exec.Command("/proc/self/exe", "try", tt.what, tt.arg)
		cmd.Stdout, cmd.Stderr = &out, &out
		r, err := New(false)
		if err == nil {
			err = errors.Join(r.AllowProgram(cmd.Path), r.AllowPaths(Write, in("volume")),
				r.AllowPaths(Read, in("config"), in("missing")), r.Start(cmd, 0), cmd.Wait())
		}
		if want := map[bool]string{true: "<nil>", false: "denied"}[tt.since == 0]; err != nil || out.String() != want {
			t.Errorf("%s %s: %s, %v; want %s", tt.what, tt.arg, &out, err, want)
		}
	}
}
