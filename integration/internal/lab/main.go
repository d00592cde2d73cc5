package lab

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/closed"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// Environment variables that scripts set for Main.
const (
	envRoot    = "MESHSWARM_TEST_ROOT"    // the directory with docs and examples; default this checkout
	envAccount = "MESHSWARM_TEST_ACCOUNT" // UID:GID that the tests change to, if root starts them
	envRefuse  = "MESHSWARM_TEST_REFUSE"  // what the tests and their nodes cannot use (package closed)
)

// Environment variables of the process that Main starts.
const (
	envParent = "MESHSWARM_TEST_PARENT" // the ID of its parent
	envApart  = "MESHSWARM_TEST_APART"  // "true" if it has a new network namespace
)

// outsideAddr is the address that a new network namespace has besides its loopback addresses (RFC 2544).
const outsideAddr = "198.18.0.2/24"

// Main is the TestMain of each integration test package. It runs the tests in a new process, which has its own network
// namespace if the caller is root. An ordinary account cannot create one without changing what its nodes may do, so its
// packages run one after another.
//
// Main skips the whole package unless -run or -bench selects tests. Otherwise it first builds the binary under test.
func Main(m *testing.M) {
	flag.Parse()
	code, err := runPackage(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func runPackage(m *testing.M) (int, error) {
	switch {
	case os.Getenv(envParent) != "":
		return runHere(m)
	case flag.Lookup("test.list").Value.String() != "":
		return m.Run(), nil
	case !skiptest.Selected():
		return 0, skipPackage()
	}
	if err := build(root(), "build"); err != nil { // here Go still has a network, for missing modules
		return 0, err
	}
	return supervise()
}

func skipPackage() error {
	if skiptest.Strict() {
		return errors.New("MESHSWARM_TEST_STRICT forbids skipping labs: select them all with `-run .`")
	}
	skiptest.AnnounceLabs("make engine")
	fmt.Println("testing: warning: no tests to run") // the go command repeats this in the package's line
	return nil
}

// start executes the test binary again: in a new network namespace if apart is set.
func start(apart bool) (*exec.Cmd, error) {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Env = append(os.Environ(), fmt.Sprint(envParent, "=", os.Getpid()), fmt.Sprint(envApart, "=", apart))
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if apart {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	}
	return cmd, cmd.Start()
}

// supervise runs the tests in a new process, and returns its exit code. Nodes outlive a test that panics or is
// interrupted, so it removes those that are left.
func supervise() (int, error) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP)
	defer signal.Stop(signals)
	const ownNetwork, sharedNetwork = true, false
	cmd, err := start(ownNetwork)
	if errors.Is(err, syscall.EPERM) {
		cmd, err = start(sharedNetwork)
	}
	if err != nil {
		return 0, fmt.Errorf("start the tests: %w", err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case s := <-signals:
			_ = cmd.Process.Signal(s) // it may have ended
		case err := <-ended:
			if err == nil {
				return 0, nil
			}
			return 1, removeLeft()
		}
	}
}

func root() string { return cmp.Or(os.Getenv(envRoot), filepath.Join("..", "..")) }

// runHere runs the tests in the process that supervise has started, and then checks for leaked goroutines.
func runHere(m *testing.M) (int, error) {
	if os.Getenv(envApart) == "true" {
		if err := prepareNetwork(); err != nil {
			return 0, fmt.Errorf("prepare the tests' network: %w", err)
		}
	}
	if err := errors.Join(os.Chdir(root()), becomeAccount()); err != nil {
		return 0, err
	}
	if refuse := os.Getenv(envRefuse); refuse != "" {
		if err := closed.Install(refuse); err != nil {
			return 0, err
		}
	}
	turn, err := awaitTurn()
	if err != nil {
		return 0, err
	}
	defer turn.Close()
	// Subtests that run in parallel mostly wait, so there may be more of them than processors.
	if err := flag.Set("test.parallel", "8"); err != nil {
		return 0, err
	}
	// Without this file, Go does not cache the result. It would not notice a change in the binary's source.
	if err := flag.Set("test.testlogfile", ""); err != nil {
		return 0, err
	}
	code := m.Run()
	if err := removeShared(); err != nil || code != 0 {
		return code, err
	}
	return 0, goleak.Find(goleak.IgnoreTopFunction("net/http.(*persistConn).writeLoop"),
		goleak.IgnoreTopFunction("net/http.(*persistConn).readLoop"),
		goleak.IgnoreTopFunction("github.com/letsencrypt/pebble/v2/va.VAImpl.processTasks")) // nothing ends it
}

// prepareNetwork makes a new namespace like a machine without a route to the internet, on which all accounts may ping.
func prepareNetwork() error {
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	addr, err := netlink.ParseAddr(outsideAddr)
	if err != nil {
		return err
	}
	eth0 := &netlink.Veth{Name: "eth0", PeerName: "wire"}
	if err := netlink.LinkAdd(eth0); err != nil {
		return err
	}
	wire, err := netlink.LinkByName(eth0.PeerName)
	if err != nil {
		return err
	}
	return errors.Join(netlink.LinkSetUp(lo), netlink.LinkSetUp(eth0), netlink.LinkSetUp(wire),
		netlink.AddrAdd(eth0, addr), os.WriteFile("/proc/sys/net/ipv4/ping_group_range", []byte("0 2147483647"), 0))
}

func becomeAccount() error {
	account := os.Getenv(envAccount)
	if account == "" {
		return nil
	}
	var uid, gid int
	if _, err := fmt.Sscanf(account, "%d:%d", &uid, &gid); err != nil {
		return fmt.Errorf("%s=%s is not UID:GID", envAccount, account)
	}
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(gid), syscall.Setuid(uid)); err != nil {
		return fmt.Errorf("change to the account %s: %w", account, err)
	}
	// Changing the user makes root the owner of this process's files in /proc, which prevents it from creating a user
	// namespace. The dumpable flag undoes that.
	return unix.Prctl(unix.PR_SET_DUMPABLE, 1, 0, 0, 0)
}

// awaitTurn waits until no other tests use this network's loopback addresses. The lock is an abstract socket, because
// each network namespace has its own.
func awaitTurn() (net.Listener, error) {
	for deadline := time.Now().Add(2 * time.Hour); ; time.Sleep(200 * time.Millisecond) {
		lock, err := net.Listen("unix", "@meshswarm-test-labs")
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return lock, err
		}
	}
}
