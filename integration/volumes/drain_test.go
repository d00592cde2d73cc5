package volumes

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

const copiedStack = `
services:
  db:
    image: %[1]s
    entrypoint: [sleep, 1d]
    stop_grace_period: 5s # longer than the grace time of the webhook
    volumes: ["db:/data", "/etc/hostname:/host:ro"]
    deploy: {placement: {constraints: [node.role==worker]}}
    x-copies: {every: 1s, pause: 1m}
  cache:
    image: %[1]s
    entrypoint: [sleep, 1d]
    stop_grace_period: 100ms
    volumes: ["cache:/data"]
    deploy: {placement: {constraints: [node.role==worker]}}
  dump: # like Redis, it writes only when it stops
    image: %[1]s
    entrypoint: [sh, -c, "trap 'echo saved >> /data/dump; exit' TERM; sleep 1d & wait"]
    volumes: [/data]
    deploy: {placement: {constraints: [node.role==worker]}}
volumes: {db: , cache: }
`

// TestDrainMovesCopies: a drain moves the volume with copies and the unnamed one, and names the command for the third,
// which two replicas share. The snapshots outlive the stack, and go with the volume.
//
//test:tags own-engine
func TestDrainMovesCopies(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 3, 1) // each node needs volumes of its own
	l.LoadArchive(t, lab.EngineHost(t), images.Tools)
	file := filepath.Join(t.TempDir(), "compose.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, copiedStack, images.Tools), 0o600); err != nil {
		t.Fatal(err)
	}
	shows := showing(t, l)
	r := l.Watch(t, 3*time.Second)
	l.On(t, 1, "node", "update", "--availability", "pause", "node3")
	shows("the bind mount at /host is not copied", "deploy", "--detach", "-c", file, "shop")
	for _, service := range []string{"shop_db", "shop_cache"} {
		shows("kept", "service", "exec", service, "sh", "-c", "echo kept > /data/notes; cat /data/notes")
	}
	shows("has nodes for only 0 of 1 copies", "status")
	r.Await(t, "ops", "begun volume shop_db has nodes for only 0 of 1 copies")
	l.On(t, 1, "node", "update", "--availability", "active", "node3")
	shows(" old)", "volume", "ls")
	l.On(t, 1, "scale", "shop_cache=2")
	if on := l.On(t, 1, "service", "ps", "--format", "{{.Node}}", "shop_cache"); strings.Contains(on, "node3") {
		t.Errorf("a replica has left the volume:\n%s", on)
	}

	out, err := l.Run("-H", l.Socket(1), "node", "update", "--availability", "drain", "--wait", "node2")
	if err == nil || !strings.Contains(out, "it has the only copy of volume shop_db, which has nodes for only 0 of 1") {
		t.Errorf("the drain ends with %v, although no other node can keep a copy:\n%s", err, out)
	}
	if !strings.Contains(out, "meshswarm volume move shop_cache --to NODE") {
		t.Errorf("the drain does not name the volume that stays:\n%s", out)
	}
	manager := api.New(lab.Connect(t, l.Socket(1)))
	if set, err := manager.VolumeSet(t.Context(), "shop_db"); err != nil || set.Epoch != 2 || set.Arriving {
		t.Errorf("after the drain: %+v, %v", set, err)
	}
	shows("shop_cache is on node3", "volume", "move", "shop_cache", "--to", "node3")
	lab.Eventually(t, 2*time.Minute, "all volumes only on node3", func() error {
		on := l.On(t, 1, "volume", "ls", "--format", "{{.Node}}")
		if strings.TrimSpace(on) != "node3\nnode3\nnode3" {
			return errors.New(on)
		}
		return nil
	})
	for _, service := range []string{"shop_db", "shop_cache"} {
		shows("kept", "service", "exec", service, "cat", "/data/notes")
	}
	shows("volume shop_db is on node3", "service", "explain", "shop_db")
	shows("saved", "service", "exec", "shop_dump", "cat", "/data/dump")
	l.On(t, 1, "node", "update", "--availability", "active", "node2")
	unnamed := strings.TrimSpace(l.On(t, 1, "volume", "ls", "--quiet", "--filter", "name=shop_dump"))
	shows(unnamed+" is on node2", "volume", "move", unnamed, "--to", "node2")
	shows("saved\nsaved", "service", "exec", "shop_dump", "cat", "/data/dump")
	r.None(t, "ops", "begun service shop_db")
	lab.Eventually(t, time.Minute, "the holder in the metrics", func() error {
		body, err := manager.Metrics(t.Context())
		if err != nil {
			return err
		}
		defer body.Close()
		text, _ := io.ReadAll(body)
		if !strings.Contains(string(text), `volume_epoch{volume="shop_db",node="node3"} 2`) {
			return errors.New(string(text))
		}
		return nil
	})

	l.On(t, 1, "stack", "rm", "--detach=false", "shop")
	if out := l.On(t, 1, "volume", "prune", "--all", "--force"); strings.Contains(out, "shop_db") {
		t.Errorf("prune has removed a volume with copies:\n%s", out)
	}
	shows("shop_db", "volume", "snapshots")
	lab.Eventually(t, time.Minute, "the refusal of volume rm", func() error { // containers go after their tasks
		out, err := l.Run("-H", l.Socket(1), "volume", "rm", "shop_db")
		if err == nil {
			t.Fatalf("volume rm without --force has succeeded:\n%s", out)
		}
		if !strings.Contains(out, "also deletes its snapshots") {
			return errors.New(out)
		}
		return nil
	})
	l.On(t, 1, "volume", "rm", "--force", "shop_db")
	lab.Eventually(t, 2*time.Minute, "the nodes have deleted the snapshots", func() error {
		stats, err := manager.Stats(t.Context())
		for _, s := range stats.VolumeSets {
			if len(s.Keepers)+len(s.Retired) > 0 {
				return fmt.Errorf("%+v", s)
			}
		}
		return err
	})
}

// showing returns a function that repeats a command on node1 until its output has a text.
func showing(t *testing.T, l *lab.Lab) func(want string, args ...string) {
	return func(want string, args ...string) {
		t.Helper()
		lab.Eventually(t, 2*time.Minute, fmt.Sprintf("%q from %s", want, args), func() error {
			if out, err := l.Run(append([]string{"-H", l.Socket(1)}, args...)...); !strings.Contains(out, want) {
				return errors.Join(errors.New(out), err)
			}
			return nil
		})
	}
}
