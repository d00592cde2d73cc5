package supervisor

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// filesOwner is whom the supervisor takes for the owner of all files. The kernel says otherwise here, which shows
// whether a program was followed.
const filesOwner = 33

// named returns a command that runs one of the tests' programs under a name, as a user.
func named(user uint32, args ...string) *exec.Cmd {
	return &exec.Cmd{
		Path: "/proc/self/exe", Args: args, Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user + 1}},
	}
}

// owner describes the owner of a file, as each of the calls for that has it.
func owner() string { return ownerOf(os.Getenv("FILE")) }

func ownerOf(name string) string {
	var byName, open unix.Stat_t
	var extended unix.Statx_t
	f, err := os.Open(name)
	must(err)
	defer f.Close()
	must(unix.Stat(f.Name(), &byName))
	must(unix.Fstat(int(f.Fd()), &open))
	must(unix.Statx(unix.AT_FDCWD, f.Name(), 0, unix.STATX_BASIC_STATS, &extended))
	if unix.Stat(f.Name()+"/missing", &unix.Stat_t{}) == nil {
		return "no error"
	}
	all := []string{
		fmt.Sprint(byName.Uid, byName.Gid), fmt.Sprint(open.Uid, open.Gid), fmt.Sprint(extended.Uid, extended.Gid),
	}
	return strings.ReplaceAll(strings.Join(slices.Compact(all), ", "), os.Getenv("KERNEL"), "kernel")
}

func look() { fmt.Println(owner()) }

// parent looks, from another thread, and in a child with another name.
func parent() {
	found := make(chan string)
	go func() { found <- owner() }()
	fmt.Print(<-found, "; child: ")
	child := program("look")
	child.Stdout = os.Stdout
	must(child.Run())
}

func repository() {
	dir := filepath.Dir(os.Getenv("FILE"))
	fmt.Printf("%s; directory: %s; .git: %s\n", owner(), ownerOf(dir), ownerOf(dir+"/.git"))
}

func busy() {
	fmt.Print(owner(), "; later: ")
	for range startCalls {
		unix.Getppid()
	}
	look()
}

// closing makes no other call between those that count: it has no signals, and stays away from Go's scheduler.
func closing() {
	f, err := os.Open(os.Getenv("FILE"))
	must(err)
	fd, st := f.Fd(), &unix.Stat_t{}
	must(unix.PthreadSigmask(unix.SIG_BLOCK, &unix.Sigset_t{Val: [16]uint64{1 << (unix.SIGURG - 1)}}, nil))
	for i := range uintptr(maxCloses + 1) {
		_, _, _ = syscall.RawSyscall(unix.SYS_CLOSE, 1000+i, 0, 0)
	}
	_, _, _ = syscall.RawSyscall(unix.SYS_FSTAT, fd, uintptr(unsafe.Pointer(st)), 0)
	fmt.Print("followed: ", st.Uid == 0, "; after getuid: ")
	unix.Getuid()
	look()
	must(f.Close())
}

func checkers() {
	for _, c := range []struct {
		user uint32
		line string
	}{
		{0, programName + " look"}, {0, "/usr/sbin/cron parent"}, {7, "cron look"}, {0, "busybox crond look"},
		{7, "local parent"}, {filesOwner, "local look"}, {7, "git repository"}, {7, "postgres busy"},
		{0, "cron closing"}, {0, "start-stop-daemon others"}, {0, "usermod status"}, {0, "atd look"},
	} {
		fmt.Printf("%s as %d: ", c.line, c.user)
		must(named(c.user, strings.Fields(c.line)...).Run())
	}
}

// others asks for the user of another process, by /proc and by its socket.
func others() {
	other := named(7, programName, "listen")
	other.Stdout = nil
	in, err := other.StdinPipe()
	must(err)
	out, err := other.StdoutPipe()
	must(err)
	must(other.Start())
	address, err := bufio.NewReader(out).ReadString('\n')
	must(err)
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	must(err)
	must(unix.Connect(fd, &unix.SockaddrUnix{Name: strings.TrimSpace(address)}))
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	must(err)
	var st unix.Stat_t
	must(unix.Stat(fmt.Sprint("/proc/", other.Process.Pid), &st))
	fmt.Println("process", st.Uid, st.Gid, "peer", peer.Uid, peer.Gid, int(peer.Pid) == other.Process.Pid)
	must(in.Close())
	must(other.Wait())
}

// statusOfOther reads the user of another process, as usermod does.
func statusOfOther() {
	other := named(7, programName, "listen")
	other.Stdout = nil
	in, err := other.StdinPipe()
	must(err)
	out, err := other.StdoutPipe()
	must(err)
	must(other.Start())
	_, err = bufio.NewReader(out).ReadString('\n')
	must(err)

	runtime.LockOSThread() // the thread that opens the file also reads it
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", other.Process.Pid))
	must(err)
	fmt.Println(strings.Join(strings.Fields(string(statusIDs.Find(text))), " "))
	must(in.Close())
	must(other.Wait())
}

func listen() {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	must(err)
	address := fmt.Sprint("@supervised-", os.Getpid())
	must(unix.Bind(fd, &unix.SockaddrUnix{Name: address}))
	must(unix.Listen(fd, 1))
	fmt.Println(address)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// unknownUsers names a user that no namespace has. Other errors stay.
func unknownUsers() {
	const acl = "\x02\x00\x00\x00" + "\x01\x00\x06\x00\xff\xff\xff\xff" + "\x02\x00\x06\x00\xff\xff\xff\xff" +
		"\x04\x00\x04\x00\xff\xff\xff\xff" + "\x10\x00\x06\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"
	const name = "system.posix_acl_access"
	file := os.Getenv("FILE")
	id, err := unix.SysvShmGet(unix.IPC_PRIVATE, 1, 0o600)
	must(err)
	_, given := unix.SysvShmCtl(id, unix.IPC_SET, &unix.SysvShmDesc{Perm: unix.SysvIpcPerm{Uid: unchanged}})
	_, err = unix.SysvShmCtl(id, unix.IPC_RMID, nil)
	must(err)
	set := unix.Setxattr(file, name, []byte(acl), 0)
	if set == unix.ENOTSUP { // this file system has no access control lists
		set = nil
	}
	fmt.Printf("%v; %v; %v; %v\n", set, given,
		unix.Setxattr(file+"/missing", name, nil, 0), unix.Setxattr(file, "user.a", nil, 1<<10))
}

// testFile makes the file that the programs look at.
func testFile(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	_ = f.Chown(4711, 4712) // root's own IDs would look like an answer of the supervisor
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	if st.Uid == 0 {
		skiptest.Lacks(t, "root cannot give a file away")
	}
	if err := os.Link(f.Name(), filepath.Dir(f.Name())+"/.git"); err != nil {
		t.Fatal(err)
	}
	t.Setenv("FILE", f.Name())
	t.Setenv("KERNEL", fmt.Sprint(st.Uid, st.Gid))
}

// Only programs that check owners are followed, and only while the kernel's answer is wrong for them.
func TestShownOwners(t *testing.T) {
	testFile(t)
	got, s := supervise(t, Config{Users: true}, "checkers")
	want := `supervised look as 0: kernel
/usr/sbin/cron parent as 0: 0 0; child: kernel
cron look as 7: kernel
busybox crond look as 0: 0 0
local parent as 7: 7 8; child: kernel
local look as 33: kernel
git repository as 7: kernel; directory: 7 8; .git: 7 8, kernel, 7 8
postgres busy as 7: 7 8; later: kernel
cron closing as 0: followed: false; after getuid: 0 0
start-stop-daemon others as 0: process 7 8 peer 7 8 true
usermod status as 0: Uid: 7 7 7 7 Gid: 8 8 8 8
atd look as 0: kernel
`
	if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(got, "\n")); diff != "" {
		t.Errorf("want (-) and got (+):\n%s", diff)
	}
	if program, _ := s.Unmet(); program != "atd" {
		t.Errorf("the program that cannot work is %q", program)
	}
}

func TestUnknownUsers(t *testing.T) {
	testFile(t)
	const want = "<nil>; <nil>; not a directory; invalid argument\n"
	if got, _ := supervise(t, Config{Users: true}, "unknown"); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
