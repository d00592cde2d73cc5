package ownport

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func listen(t *testing.T, log io.Writer) *listener {
	t.Helper()
	ln, err := Listen("tcp", "127.0.0.1:0", log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln.(*listener)
}

func dial(t *testing.T, ln net.Listener) *net.TCPConn {
	t.Helper()
	c, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestOwnAccountIsServed(t *testing.T) {
	ln := listen(t, io.Discard)
	ln.accounts = []int{os.Geteuid()}
	if err := dial(t, ln).CloseWrite(); err != nil { // as `nc -N` does
		t.Fatal(err)
	}

	c, err := ln.Listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := ln.check(c); err != nil {
		t.Error(err)
	}
}

// Java connects to IPv4 addresses with sockets for IPv6.
func TestClientWithIPv6Socket(t *testing.T) {
	ln := listen(t, io.Discard)
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)

	to := ln.Addr().(*net.TCPAddr)
	if err := unix.Connect(fd, &unix.SockaddrInet6{Addr: [16]byte(to.IP.To16()), Port: to.Port}); err != nil {
		t.Fatal(err)
	}

	c, err := ln.Listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := ln.check(c); err != nil {
		t.Error(err)
	}
}

func TestOtherAccountIsRefused(t *testing.T) {
	var log bytes.Buffer
	ln := listen(t, &log)
	ln.accounts = []int{os.Geteuid() + 1}

	served := make(chan bool, 1)
	go func() {
		c, err := ln.Accept()
		if err == nil {
			c.Close()
			ln.Close()
		}
		served <- err == nil
	}()
	for range 2 {
		_, _ = io.Copy(io.Discard, dial(t, ln)) // until it is closed
	}
	ln.Close()

	if <-served || strings.Count(log.String(), "under the same account") != 1 {
		t.Errorf("printed %q, want both clients refused with one message", &log)
	}
}

// A client must not pass as root by sending its request and leaving.
func TestClosedSocketIsRefused(t *testing.T) {
	t.Setenv("WSL_DISTRO_NAME", "")
	for name, linger := range map[string]int{"closed": -1, "reset": 0} {
		ln := listen(t, io.Discard)
		client := dial(t, ln)
		c, err := ln.Listener.Accept()
		if err != nil {
			t.Fatal(err)
		}

		_ = client.SetLinger(linger)
		client.Close()
		if err := ln.check(c); !errors.Is(err, errClosed) {
			t.Errorf("%s: got %v, want %v", name, err, errClosed)
		}
		c.Close()
	}
}

func TestOwnAccounts(t *testing.T) {
	for _, c := range []struct {
		self    int
		sudoUID string
		want    bool
	}{{1000, "", true}, {0, "1000", true}, {0, "", false}, {1001, "1000", false}} {
		if got := slices.Contains(ownAccounts(c.self, c.sudoUID), 1000); got != c.want {
			t.Errorf("user %d with SUDO_UID=%s serves user 1000: %t, want %t", c.self, c.sudoUID, got, c.want)
		}
	}
}
