package netstack

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// namespaceEnv is set in the process that inNamespace starts.
const namespaceEnv = "MESHSWARM_TEST_NAMESPACE"

// outwardAddr is an address of the host in inNamespace that is not a loopback address.
var outwardAddr = netip.MustParseAddr("198.51.100.7")

// inNamespace runs a top-level test in a process with a network namespace of its own, which has outwardAddr and allows
// ICMP sockets. The test must not be parallel: a new process briefly holds the sockets that other tests close.
func inNamespace(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv(namespaceEnv) != "" {
		setUpNamespace(t)
		test(t)
		return
	}
	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), namespaceEnv+"=1", "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}},
	}
	if err := cmd.Start(); err != nil {
		skiptest.Lacks(t, "this account cannot make namespaces (docs/reference/rootless.md): %v", err)
	}
	switch err := cmd.Wait(); {
	case err == nil && bytes.Contains(out.Bytes(), []byte("--- SKIP")):
		skiptest.Lacks(t, "in the namespace:\n%s", &out)
	case err != nil || !bytes.Contains(out.Bytes(), []byte("--- PASS: "+t.Name())):
		t.Errorf("in the namespace: %v\n%s", err, &out)
	}
}

func setUpNamespace(t *testing.T) {
	t.Helper()
	lo := &netlink.Device{Index: 1, Name: "lo"}
	for _, err := range []error{
		netlink.LinkSetUp(lo),
		netlink.AddrAdd(lo, &netlink.Addr{IPNet: &net.IPNet{IP: outwardAddr.AsSlice(), Mask: net.CIDRMask(32, 32)}}),
		os.WriteFile("/proc/sys/net/ipv4/ping_group_range", []byte("0 0"), 0),
	} {
		if err != nil {
			skiptest.Lacks(t, "this account cannot set up its network namespace (docs/reference/rootless.md): %v", err)
		}
	}
}
