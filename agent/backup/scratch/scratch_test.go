package scratch

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
)

const control, pidFile = "/data/global/pg_control", "/data/postmaster.pid"

func pid(started, status string) string {
	return "1\n/data\n" + started + "\n5432\n/tmp\n*\n1 2\n" + status + "\n"
}

// node is a node with a database, whose start calls onStart.
type node struct {
	snapshot.Lister
	d       verify.Database
	memory  atomic.Int64
	disk    atomic.Int64
	onStart func(*node)
	cancel  context.CancelFunc

	state   container.State
	files   map[string]string
	changed map[string]time.Time
	output  string
	health  error
	port    error // of the test for a listening socket
	// unchecked is set without a health check, and answers if Redis shows its keys when it is asked.
	unchecked, answers bool
	mounts             []mount.Mount
	left               []string // what exists in the engine
}

func newNode(onStart func(*node)) *node {
	n := &node{Lister: func(*snapshot.Entry) {}, onStart: onStart,
		files:   map[string]string{control: "system-1", pidFile: pid("100", "ready")},
		changed: map[string]time.Time{"old": {}, "new": {}},
		d: verify.Database{Postgres: "/data", Size: 1 << 20, Witnesses: []string{"old", "new"},
			Mounts: []mount.Mount{{Source: "data", Target: "/data"}}}}
	n.d.Task.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "mysql"}
	n.memory.Store(1 << 30)
	n.disk.Store(10 << 30)
	return n
}

func (n *node) starter() *Starter {
	return New(Config{
		Prepare: func(context.Context, verify.Database) (Container, error) { return n, nil },
		Create: func(context.Context, string, map[string]string) (Volumes, error) {
			n.left = append(n.left, "volumes")
			return n, nil
		},
		Room:   func() Room { return Room{n.memory.Load(), n.disk.Load(), 20 << 30} },
		Logger: slog.New(slog.DiscardHandler),
	})
}

func (n *node) Create(_ context.Context, volumes []mount.Mount, _ int64) error {
	n.mounts, n.left = volumes, append(n.left, "container")
	return nil
}

func (n *node) Start(context.Context) error {
	n.state.Running = true
	n.onStart(n)
	return nil
}

func (n *node) Remove(ctx context.Context) error {
	if ctx.Err() == nil {
		n.left = n.left[:1]
	}
	return ctx.Err()
}

func (n *node) Close() error {
	if len(n.left) == 1 { // an engine keeps a volume that is in use
		n.left = nil
	}
	return nil
}

func (n *node) State(context.Context) (*container.State, error) { return &n.state, nil }
func (n *node) Check(context.Context) (bool, error)             { return !n.unchecked, n.health }
func (n *node) Output(context.Context) string                   { return n.output }

func (n *node) Exec(_ context.Context, command []string) error {
	switch {
	case !slices.Equal(command, hasKeys):
		return n.port
	case n.answers:
		return nil
	}
	return errors.New("exit code 1")
}

func (n *node) Read(_ context.Context, path string) ([]byte, error) {
	return []byte(n.files[path]), nil
}

func (n *node) Changed(_ context.Context, path string) (time.Time, error) {
	if at, ok := n.changed[path]; ok {
		return at, nil
	}
	return time.Time{}, fs.ErrNotExist
}

func becomesReady(n *node) { n.files[pidFile] = pid("200", "ready   ") }

func TestStart(t *testing.T) {
	other := func(n *node) { n.d.Postgres = "" }
	redis := func(n *node) { other(n); n.d.Task.Spec.ContainerSpec.Image = "redis:7" }
	ends := func(n *node) { n.state, n.output = container.State{ExitCode: 1}, "PANIC: no checkpoint" }
	for name, c := range map[string]struct {
		before, onStart   func(*node)
		failure, declined string
	}{
		"ready":             {onStart: becomesReady},
		"another directory": {onStart: func(*node) {}, failure: "no server uses the restored directory"},
		"endless replay": {onStart: func(n *node) { n.files[pidFile] = pid("200", "starting") },
			failure: "it was not ready"},
		"initialized anew": {onStart: func(n *node) { becomesReady(n); n.files[control] = "system-2" },
			failure: "has replaced the restored database"},
		"ends": {onStart: ends, failure: "exit code 1 before it was ready: PANIC"},
		"ends without a mount": {before: func(n *node) { n.d.Omitted = []string{"/conf"} }, onStart: ends,
			declined: "without its mounts at /conf"},
		"out of memory": {onStart: func(n *node) { n.state = container.State{OOMKilled: true} }, declined: "memory"},
		"no memory":     {before: func(n *node) { n.memory.Store(400 << 20) }, declined: "memory is short"},
		"no disk":       {before: func(n *node) { n.d.Size = 7 << 30 }, declined: "disk space is short"},
		"takes memory":  {onStart: func(n *node) { n.memory.Store(1 << 20) }, declined: "memory ran short"},
		"fills disk":    {onStart: func(n *node) { n.disk.Store(1 << 30) }, declined: "disk space ran short"},
		"interrupted":   {onStart: func(n *node) { n.cancel() }, declined: "canceled"},

		"other, ready":             {before: other, onStart: func(n *node) { n.changed["new"] = time.Now() }},
		"other, another directory": {before: other, onStart: func(*node) {}, declined: "nothing shows"},
		"other, initialized anew": {before: other, declined: "nothing shows",
			onStart: func(n *node) { n.changed = map[string]time.Time{"new": time.Now()} }},
		"other, without its peers": {before: other, onStart: func(n *node) { n.health = errors.New("exit code 1") },
			declined: "for lack of a network"},
		"other, hangs": {before: other, failure: "its health check fails with exit code 1",
			onStart: func(n *node) { n.health, n.port = errors.New("exit code 1"), errors.New("exit code 1") }},
		"redis": {before: redis,
			onStart: func(n *node) { n.output = "* DB loaded from disk: 0.001 seconds\n* Ready to accept" }},
		"redis, silent":           {before: redis, onStart: func(n *node) { n.answers = true }},
		"redis, silent, no check": {before: redis, onStart: func(n *node) { n.answers, n.unchecked = true, true }},
		"redis, silent, no check, a secret password": {before: redis, onStart: func(n *node) { n.unchecked = true },
			declined: "nothing shows"},
		"redis, damaged": {before: redis, onStart: ends, failure: "exit code 1"},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Test(t, func(t *testing.T) {
				n := newNode(c.onStart)
				if c.before != nil {
					c.before(n)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				n.cancel = cancel
				got := n.starter().Start(ctx, n.d, func(snapshot.Sink) error { return nil })
				has := func(got, want string) bool { return (got == "") == (want == "") && strings.Contains(got, want) }
				if !has(got.Failure, c.failure) || !has(got.Declined, c.declined) {
					t.Errorf("got %+v, want the failure %q or the refusal %q", got, c.failure, c.declined)
				}
				if len(n.left) > 0 {
					t.Errorf("left behind: %v", n.left)
				}
				if len(n.mounts) > 0 && !strings.HasPrefix(n.mounts[0].Source, "meshswarm-verify-") {
					t.Errorf("it has mounted %s", n.mounts[0].Source)
				}
			})
		})
	}
}

// A node that has no room answers before the leader has sent the files.
func TestSend(t *testing.T) {
	const blocks = 1 << 10
	for memory, want := range map[int64]string{1 << 30: "", 1 << 20: "memory is short"} {
		n := newNode(becomesReady)
		n.memory.Store(memory)
		s := n.starter()
		answered := make(chan struct{})
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := s.Serve(r.Context(), w, r); err != nil {
				t.Error(err)
			}
			_ = http.NewResponseController(w).Flush()
			<-answered // the API lingers like this
		}))
		dial := func(_ context.Context, addr string) (net.Conn, error) { return net.Dial("tcp", addr) }
		got := Send(t.Context(), dial, server.Listener.Addr().String(), n.d, func(sink snapshot.Sink) error {
			err := errors.Join(sink.Entry(&snapshot.Entry{Path: "data", Type: snapshot.Dir}),
				sink.Entry(&snapshot.Entry{Path: "data/a", Type: snapshot.File, Size: blocks * snapshot.BlockSize}))
			for i := int64(0); i < blocks && err == nil; i++ {
				err = sink.Block(i, make([]byte, snapshot.BlockSize))
			}
			if err != nil {
				return err
			}
			return sink.End()
		})
		close(answered)
		server.Close()
		if got.Failure != "" || (got.Declined == "") != (want == "") || !strings.HasPrefix(got.Declined, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
