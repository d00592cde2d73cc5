package disk

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

var data = []string{"data"}

// cutConn is closed when more than left bytes are written to it.
type cutConn struct {
	net.Conn
	left int
}

func (c *cutConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b[:min(len(b), c.left)])
	c.left -= n
	if n < len(b) {
		return n, errors.Join(net.ErrClosed, c.Close())
	}
	return n, err
}

const uncut = 1 << 30

// move moves "data" over a connection that takes limit bytes, and calls stop in place of stopping the tasks.
func move(from, to *testNode, limit int, stop func()) (used int, sent, received error) {
	a, b := net.Pipe()
	conn, last, ctx := &cutConn{a, limit}, make(chan struct{}), from.t.Context()
	var receiving sync.WaitGroup
	receiving.Go(func() { received = to.Receive(ctx, b, "tag", data) })
	ready := sync.OnceFunc(func() {
		stop()
		close(last)
	})
	sent = from.Send(ctx, conn, SendOptions{Volumes: data, Last: last, Progress: func(p Progress) {
		if p.Ready {
			ready()
		}
	}})
	receiving.Wait()
	return limit - conn.left, sent, received
}

func TestMove(t *testing.T) {
	t.Parallel()
	content := bytes.Repeat([]byte("a row of a table "), 1<<16)
	from, to := newTestNode(t).with(nil), newTestNode(t)
	used, sent, received := move(from, to, uncut, func() {
		if !slices.Equal(to.Incomplete(), data) {
			t.Errorf("during the move, incomplete are %q", to.Incomplete())
		}
		check(t, os.WriteFile(from.path("data/file"), content, 0o644))
	})
	check(t, sent, received)
	if used > len(content)/10 {
		t.Errorf("%d bytes were sent for %d that repeat", used, len(content))
	}
	if _, err := to.Describe(t.Context(), data); !errors.Is(err, ErrNoVolume) {
		t.Errorf("before the commit: %v", err)
	}
	// A sender that has missed the last answer tries again.
	_, sent, received = move(from, to, uncut, func() { t.Error("the volume is sent again") })
	check(t, sent, received, to.clearMarks(t.Context()), to.Commit(t.Context(), "tag"))
	got, err := os.ReadFile(to.path("data/file"))
	described, failed := to.Describe(t.Context(), data)
	check(t, err, failed)
	if !bytes.Equal(got, content) || fmt.Sprint(described[0].Labels) != "map[of:user]" {
		t.Errorf("the volume is %+v, and its file has %d bytes", described, len(got))
	}
}

func TestMoveSendsChangedPages(t *testing.T) {
	t.Parallel()
	content := make([]byte, 1<<20)
	_, _ = rand.Read(content)
	from, to := newTestNode(t).with(content), newTestNode(t)
	used, sent, received := move(from, to, uncut, func() {
		for at := 0; at < len(content); at += 70_000 {
			content[at]++
		}
		check(t, os.WriteFile(from.path("data/file"), content, 0o644))
	})
	check(t, sent, received, to.Commit(t.Context(), "tag"))
	got, err := os.ReadFile(to.path("data/file"))
	check(t, err)
	if !bytes.Equal(got, content) || used > len(content)*5/4 {
		t.Errorf("%d bytes were sent for %d; the copy is equal: %v", used, len(content), bytes.Equal(got, content))
	}
}

func TestMoveIsBrokenOff(t *testing.T) {
	t.Parallel()
	content := make([]byte, 200_000)
	_, _ = rand.Read(content)
	for _, limit := range []int{0, 20, 100, 70_000, 200_000, 300_000, 400_000} {
		from, to := newTestNode(t).with(content), newTestNode(t)
		_, sent, received := move(from, to, limit, func() {
			check(t, os.WriteFile(from.path("data/more"), content, 0o644))
		})
		if sent == nil || received == nil || to.has("data") || len(to.Incomplete()) > 0 {
			t.Errorf("after %d bytes: %v, %v; the target has %q", limit, sent, received, to.Incomplete())
		}
		if got, _ := os.ReadFile(from.path("data/file")); !bytes.Equal(got, content) {
			t.Errorf("after %d bytes the original has changed", limit)
		}
	}
}

func TestMoveIsRefused(t *testing.T) {
	t.Parallel()
	for want, prepare := range map[string]func(from, to *testNode){
		"never overwritten":         func(_, to *testNode) { to.with([]byte("theirs")) },
		"container db runs with":    func(from, _ *testNode) { from.run("exec sleep 600", false) },
		"something else writes to ": func(from, _ *testNode) { from.run("exec sleep 600", true) },
	} {
		from, to := newTestNode(t).with([]byte("ours")), newTestNode(t)
		prepare(from, to)
		before, _ := os.ReadFile(to.path("data/file"))
		_, sent, received := move(from, to, uncut, func() {})
		after, _ := os.ReadFile(to.path("data/file"))
		if !strings.Contains(fmt.Sprint(sent), want) || received == nil || !bytes.Equal(before, after) {
			t.Errorf("%v, %v, and the target has %q; want %q", sent, received, after, want)
		}
	}
}

// A node that starts removes the volumes that it was filling, but not those that are whole, or somebody else's.
func TestAfterCrash(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t).with(nil), t.Context()
	for _, name := range []string{"half", "whole", "replaced"} {
		in, err := n.Create(ctx, name, []Volume{{Name: name, From: "data"}})
		check(t, err)
		if name == "whole" {
			if in.Seal() == nil {
				t.Error("an empty copy is sealed")
			}
			check(t, n.Scan(ctx, data, in), in.Seal())
		} else {
			in.process.close()
		}
	}
	check(t, n.api.VolumeRemove(ctx, "replaced", false))
	_, err := n.CreateIncomplete(ctx, "replaced", nil)
	n.Disk = New(n.cfg)
	check(t, err, n.clearMarks(ctx))
	if n.has("half") || !n.has("replaced") || !n.has("whole") || !slices.Equal(n.Incomplete(), []string{"whole"}) {
		t.Errorf("the volumes are %v, of which %q are incomplete", n.volumes, n.Incomplete())
	}
	check(t, n.api.VolumeRemove(ctx, "whole", false))
	if err := n.Commit(ctx, "whole"); !errors.Is(err, ErrNoVolume) {
		t.Errorf("the commit of a copy that was removed: %v", err)
	}
}
