package sandbox_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/netstack/sandbox"
)

// The test binary is also the sandbox, and the task in its namespace.
func TestMain(m *testing.M) {
	os.Setenv("GORACE", "atexit_sleep_ms=0")
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "sandbox":
			fatal(sandbox.Main(os.Args[2:]))
		case "task":
			fatal(task(os.Args[2]))
		}
	}
	goleak.VerifyTestMain(m)
}

func fatal(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// task is executed in new namespaces. It starts the sandbox there, and then executes commands from its standard input,
// with one line for each command and each answer.
func task(dir string) error {
	if os.Getenv(sysctlsEnv) != "" {
		if err := setSocketSysctls(); err != nil {
			return err
		}
	}
	if os.Getenv(noNamespacesEnv) != "" {
		if err := os.WriteFile("/proc/sys/user/max_net_namespaces", []byte("0"), 0); err != nil {
			return err
		}
	}
	c, err := startSandbox(dir)
	if err != nil {
		return err
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := command(c, strings.Fields(lines.Text()))
		if err != nil {
			answer = "error: " + err.Error()
		}
		fmt.Println(answer)
	}
	c.Process.Signal(os.Interrupt)
	return c.Wait()
}

func startSandbox(dir string) (*exec.Cmd, error) {
	c := exec.Command("/proc/self/exe", "sandbox", dir)
	c.Stderr = os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return c, c.Start()
}

var conn net.Conn

func command(sandbox *exec.Cmd, words []string) (string, error) {
	switch words[0] {
	case "listen": // ADDR: an echo server
		l, err := net.Listen("tcp", words[1])
		if err != nil {
			return "", err
		}
		go echo(l)
		return "ok", nil
	case "dial": // ADDR
		c, err := net.Dial("tcp", words[1])
		conn = c
		return "ok", err
	case "hear": // ADDR: a server that reads and never answers
		l, err := net.Listen("tcp", words[1])
		if err != nil {
			return "", err
		}
		go hear(l)
		return "ok", nil
	case "stream": // ADDR: a server that sends something every 20 ms
		l, err := net.Listen("tcp", words[1])
		if err != nil {
			return "", err
		}
		go stream(l)
		return "ok", nil
	case "say": // TEXT, without an answer
		_, err := io.WriteString(conn, words[1])
		return "ok", err
	case "send": // N bytes, and receive them again
		return "ok", transfer(conn, words[1])
	case "udp": // ADDR: the answer of an echo server there
		c, err := net.Dial("udp", words[1])
		if err != nil {
			return "", err
		}
		return c.LocalAddr().String(), c.Close()
	case "serve": // NETWORK ADDR: an echo server for datagrams
		c, err := net.ListenPacket(words[1], words[2])
		if err != nil {
			return "", err
		}
		go echoDatagrams(c)
		return "ok", nil
	case "served": // the next datagram that such a server has got
		return <-served, nil
	case "ask": // NETWORK FROM TO TEXT: the answer
		return ask(words[1], words[2], words[3], words[4])
	case "join": // DIR: another sandbox in this namespace, and its process ID
		c, err := startSandbox(words[1])
		if err != nil {
			return "", err
		}
		return fmt.Sprint(c.Process.Pid), nil
	case "devices":
		return devices()
	case "offloads": // DEVICE: ethtool's names, separated by spaces
		names, err := offloads(words[1])
		return " " + strings.Join(names, " ") + " ", err
	case "status": // of the sandbox process
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", sandbox.Process.Pid))
		return strings.ReplaceAll(string(b), "\n", ";"), err
	case "memory":
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", sandbox.Process.Pid))
		return strings.ReplaceAll(string(b), "\n", ";"), err
	}
	return "", fmt.Errorf("unknown command %q", words[0])
}

func stream(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		tick := time.NewTicker(20 * time.Millisecond)
		for err == nil {
			_, err = io.WriteString(c, ".")
			<-tick.C
		}
		tick.Stop()
		c.Close()
	}
}

func hear(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(io.Discard, c)
			c.Close()
		}()
	}
}

func echo(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			_, _ = io.Copy(c, c)
			c.Close()
		}()
	}
}

func transfer(c net.Conn, count string) error {
	var n int
	if _, err := fmt.Sscan(count, &n); err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() {
		b := make([]byte, n)
		for i := range b {
			b[i] = byte(i * 7 >> 3)
		}
		_, err := c.Write(b)
		sent <- err
	}()
	got := make([]byte, n)
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	for i := range got {
		if got[i] != byte(i*7>>3) {
			return fmt.Errorf("byte %d is wrong", i)
		}
	}
	return <-sent
}

func devices() (string, error) {
	all, err := net.Interfaces()
	if err != nil {
		return "", err
	}
	var out []string
	for _, i := range all {
		addrs, err := i.Addrs()
		if err != nil {
			return "", err
		}
		out = append(out, fmt.Sprint(i.Name, " ", i.MTU, " ", addrs))
	}
	return strings.Join(out, "; "), nil
}

// offloads lists the features that are on at a device.
func offloads(device string) (names []string, err error) {
	family, err := netlink.GenlFamilyGet(unix.ETHTOOL_GENL_NAME)
	if err != nil {
		return nil, err
	}
	header := nl.NewRtAttr(unix.ETHTOOL_A_FEATURES_HEADER|unix.NLA_F_NESTED, nil)
	header.AddRtAttr(unix.ETHTOOL_A_HEADER_DEV_NAME, nl.ZeroTerminated(device))
	req := nl.NewNetlinkRequest(int(family.ID), 0)
	req.AddData(&nl.Genlmsg{Command: unix.ETHTOOL_MSG_FEATURES_GET, Version: unix.ETHTOOL_GENL_VERSION})
	req.AddData(header)
	replies, err := req.Execute(unix.NETLINK_GENERIC, 0)
	if err != nil || len(replies) == 0 {
		return nil, fmt.Errorf("%d replies: %w", len(replies), err)
	}
	level := [][]byte{replies[0][nl.SizeofGenlmsg:]}
	for _, kind := range []uint16{
		unix.ETHTOOL_A_FEATURES_ACTIVE, unix.ETHTOOL_A_BITSET_BITS, unix.ETHTOOL_A_BITSET_BITS_BIT,
		unix.ETHTOOL_A_BITSET_BIT_NAME,
	} {
		var next [][]byte
		for _, b := range level {
			attrs, err := nl.ParseRouteAttr(b)
			if err != nil {
				return nil, err
			}
			for _, a := range attrs {
				if a.Attr.Type&nl.NLA_TYPE_MASK == kind {
					next = append(next, a.Value)
				}
			}
		}
		level = next
	}
	for _, b := range level {
		names = append(names, nl.BytesToString(b))
	}
	return names, nil
}
