package netstack

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/polltest"
)

// wrapped stands for the layers of a site's connections.
type wrapped struct{ net.Conn }

func (w wrapped) NetConn() net.Conn { return w.Conn }

// silenceSocket is splicedEnds.silence for either IP version.
func silenceSocket(c *net.TCPConn, silent bool) {
	socket := &kernelProbes{socket: duplexOf(c).(*hostConn), v6: addrPortOf(c.LocalAddr()).Addr().Is6()}
	socket.ignoreTask(silent)
}

func probeEverySecond(task *net.TCPConn, count int) {
	config := net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: count}
	_ = task.SetKeepAliveConfig(config)
}

// unansweredProbes returns how many keepalive probes a socket has sent since its last answer.
func unansweredProbes(c *net.TCPConn) (n int) {
	raw, _ := c.SyscallConn()
	_ = raw.Control(func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			n = int(info.Probes)
		}
	})
	return n
}

// All cases wait at the same time, because keepalives count in seconds.
func TestKeepalivesThroughKernelSockets(t *testing.T) {
	inNamespace(t, func(t *testing.T) {
		w := newNearWorld(t, TUN, "kernel")
		connect := func(from netip.Addr) (client, task *net.TCPConn) {
			client, task = w.dial(from, hostPort), w.accept()
			wantPassage(t, client, task)
			_ = client.SetKeepAlive(false)
			return client, task
		}
		dying := map[string]*net.TCPConn{}
		for name, from := range map[string]netip.Addr{"IPv4": outwardAddr, "IPv6": outwardAddr6} {
			client, task := connect(from)
			silenceSocket(client, true)
			dying[name] = task
		}
		visitor, dead := hostPair(t)
		_ = dead.SetKeepAlive(false)
		site := w.dialSite()
		dying["a site"] = w.accept()
		defer w.RelayKeepalives(wrapped{site}, wrapped{visitor})()
		silenceSocket(dead, true)
		for _, task := range dying {
			probeEverySecond(task, 2)
		}
		idle, ofIdle := connect(outwardAddr)
		probeEverySecond(ofIdle, 100)
		away, ofAway := connect(outwardAddr)
		probeEverySecond(ofAway, 100)
		silenceSocket(away, true)
		w.wantKernelConns(len(dying) + 2)

		polltest.Until(t, "the probes for a silent client fail", func() bool { return unansweredProbes(ofAway) > 1 })
		silenceSocket(away, false)
		polltest.Until(t, "they succeed when it is back", func() bool { return unansweredProbes(ofAway) == 0 })
		for name, task := range dying {
			if _, err := task.Read(make([]byte, 1)); !errors.Is(err, syscall.ETIMEDOUT) {
				t.Errorf("%s: the task gets %v", name, err)
			}
		}
		wantPassage(t, ofAway, away)
		wantPassage(t, ofIdle, idle)
	})
}
