package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/events"
	"github.com/docker/docker/api/types/filters"
	"github.com/google/go-cmp/cmp"
)

func TestContainerFilters(t *testing.T) {
	c := &ctr{
		ID: "0123456789abcdef", Name: "web.1", Image: "sha256:abc", Running: true, Started: time.Now(),
		Config:     &container.Config{Image: "web:1", Labels: map[string]string{"a": "b"}},
		HostConfig: &container.HostConfig{}, Mounts: []container.MountPoint{{Name: "data", Destination: "/data"}}}
	for f, want := range map[[2]string]bool{
		{"label", "a"}: true, {"label", "a=b"}: true, {"label", "a=c"}: false,
		{"name", "web"}: true, {"name", "^/web.1$"}: true, {"name", "^web.1$"}: true, {"name", "db"}: false,
		{"id", "0123"}: true, {"id", "123x"}: false,
		{"status", "running"}: true, {"status", "exited"}: false, {"health", "none"}: true,
		{"volume", "data"}: true, {"volume", "/data"}: true, {"volume", "other"}: false,
		{"ancestor", "web:1"}: true, {"ancestor", "abc"}: true, {"ancestor", "db:1"}: false,
	} {
		var in inspector
		if got := in.matchesLocked(c, c.stateLocked(), filters.NewArgs(filters.Arg(f[0], f[1]))); got != want {
			t.Errorf("%s: %t", f, got)
		}
	}
}

func TestEventFilters(t *testing.T) {
	l := newEventLog()
	f := filters.NewArgs(filters.Arg("type", "container"), filters.Arg("event", "die"), filters.Arg("label", "a=b"))
	_, ch := l.SubscribeToEvents(time.Time{}, time.Time{}, f)
	begun := time.Now().Add(-time.Second)
	l.add(events.ContainerEventType, events.ActionStart, "1", map[string]string{"a": "b"})
	l.add(events.ContainerEventType, events.ActionDie, "2", map[string]string{"a": "c"})
	l.add(events.ContainerEventType, events.ActionDie, "3", map[string]string{"a": "b"})
	l.UnsubscribeFromEvents(ch)
	l.add(events.ContainerEventType, events.ActionDie, "4", map[string]string{"a": "b"})
	if m := (<-ch).(events.Message); m.Actor.ID != "3" || len(ch) != 0 {
		t.Errorf("event of %s, and %d more", m.Actor.ID, len(ch))
	}
	past, ch := l.SubscribeToEvents(begun, time.Now(), f)
	l.UnsubscribeFromEvents(ch)
	if len(past) != 2 {
		t.Errorf("%d past events", len(past))
	}
}

func TestTmpfsOptions(t *testing.T) {
	got := tmpfsDefaults()
	for _, o := range []string{"exec", "", "size=1m"} {
		got = addOption(got, o)
	}
	if want := []string{"nosuid", "nodev", "exec", "size=1m"}; !slices.Equal(got, want) {
		t.Errorf("%v", got)
	}
}

func TestEtcFiles(t *testing.T) {
	machine := func(path string) string {
		return map[string]string{
			"/etc/hosts": "192.0.2.1 here\n", "/etc/resolv.conf": "search lan\nnameserver 192.0.2.53\n",
		}[path]
	}
	for name, tt := range map[string]struct {
		config        container.HostConfig
		hosts, resolv string
	}{
		"own network": {
			container.HostConfig{
				NetworkMode: "none", ExtraHosts: []string{"db:fd00::1"}, DNS: []string{"127.0.0.11"},
				DNSSearch: []string{"."}, DNSOptions: []string{"ndots:0"},
			},
			"127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfd00::1\tdb\n",
			"nameserver 127.0.0.11\noptions ndots:0\n",
		},
		"the machine's": {
			container.HostConfig{NetworkMode: "host", DNSSearch: []string{"a.example"}},
			"192.0.2.1 here\n", "nameserver 192.0.2.53\nsearch a.example\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(tt.hosts, hosts(&tt.config, machine)); diff != "" {
				t.Error(diff)
			}
			if diff := cmp.Diff(tt.resolv, resolvConf(&tt.config, machine)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// A container that runs without a health would count as ready.
func TestHealthStartsWithTheContainer(t *testing.T) {
	c := &ctr{Running: true, Config: &container.Config{
		Healthcheck: &container.HealthConfig{Test: []string{"CMD", "true"}},
	}}
	if h := c.stateLocked().Health; h == nil || h.Status != container.Starting {
		t.Errorf("before the first check the health is %v", h)
	}
}

// Run must not close the image store under a handler.
func TestRunWaitsForHandlers(t *testing.T) {
	e, err := New(Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- e.Run(ctx) }()
	select {
	case <-e.Listening():
	case err := <-ended:
		t.Fatal(err)
	}
	c, err := net.Dial("unix", SocketPath(e.cfg.Dir))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	e.volumes.mu.Lock() // holds up the handler, which has begun when it asks for the body
	fmt.Fprint(c, "POST /volumes/create HTTP/1.1\r\nHost: e\r\nContent-Type: application/json\r\n"+
		"Expect: 100-continue\r\nContent-Length: 2\r\n\r\n{}")
	if _, err := c.Read(make([]byte, 64)); err != nil {
		t.Fatal(err)
	}
	cancel()
	select {
	case <-ended:
		t.Fatal("Run returned before the handler")
	case <-time.After(200 * time.Millisecond):
	}
	e.volumes.mu.Unlock()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// Run waits for handlers, so a stop must not sit out its grace period when the engine ends.
func TestStopEndsWithTheEngine(t *testing.T) {
	base, cancel := context.WithCancel(t.Context())
	cancel()
	c := &ctr{dir: t.TempDir(), ID: "c", Running: true, Config: &container.Config{}}
	e := engineWith(c)
	e.table.base = base
	if err := e.ContainerStop(t.Context(), "c", container.StopOptions{}); !errors.Is(err, errStopping) {
		t.Errorf("stop: %v", err)
	}
	if err := e.ContainerKill("c", "KILL"); !errors.Is(err, errStopping) {
		t.Errorf("kill: %v", err)
	}
}

func TestLogLimits(t *testing.T) {
	for want, c := range map[string]container.LogConfig{
		"0 1": {}, "20971520 5": {Type: "local"},
		"1024 5": {Type: "local", Config: map[string]string{"max-size": "1k"}},
	} {
		if size, files, err := logLimits(c); fmt.Sprint(size, files) != want || err != nil {
			t.Errorf("%v: %d, %d, %v", c, size, files, err)
		}
	}
}
