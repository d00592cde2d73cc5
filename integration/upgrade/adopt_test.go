package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/integration/internal/releases"
	"github.com/meshswarm/meshswarm/internal/feature"
	"github.com/meshswarm/meshswarm/internal/lib/skiptest"
	"github.com/meshswarm/meshswarm/internal/ownapi"
)

// olderProject has each kind of data that a newer default could harm. SITE stands for a site that comes later.
const olderProject = `
x-app: &app
  image: plain:1
  command: busybox sleep 5000
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1ms}}
services:
  db: {<<: *app, volumes: ["db:/files"], x-copies: 1}
  unnamed: {<<: *app, volumes: [/files]}
  web: {<<: *app, command: busybox httpd -f -p 8080 -h /etc SITE}
  spread:
    <<: *app
    volumes: ["spread:/files"]
    deploy: {replicas: 2, update_config: {monitor: 1ms}}
  job: {<<: *app, command: busybox true, deploy: {mode: replicated-job, replicas: 1}}
volumes: {db: , spread: }
`

// TestAdoptDefaults deploys a stack with a release, and upgrades its swarm. Neither an unchanged deploy nor adopting
// today's defaults replaces a task, and the data is still there when the tasks are replaced later.
func TestAdoptDefaults(t *testing.T) {
	skiptest.NotInCI(t)
	for _, from := range releases.Selected() {
		if feature.Replication.At(from.Level) {
			t.Run(from.Version, func(t *testing.T) { adoptFrom(t, release(from)) })
		}
	}
}

func adoptFrom(t *testing.T, from release) {
	u := &upgrade{from: from, released: from.program(t), managers: []int{1}, api: map[int]*client.Client{}}
	u.Lab = lab.NewOf(t, u.released, "", 2, 1)
	u.api[1] = lab.Connect(t, u.Socket(1))
	u.UseWebPorts(t)
	u.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	u.On(t, 1, "image", "tag", images.Postgres, "plain:1") // the replicas of a database may not share a volume
	file := filepath.Join(t.TempDir(), "compose.yaml")
	deploy := func(program, site string, flags ...string) string {
		t.Helper()
		text := strings.Replace(olderProject, " SITE", site, 1)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		args := slices.Concat([]string{"-H", u.Socket(1), "deploy", "--wait", "--resolve-image", "never", "-c", file},
			flags, []string{"old"})
		out, err := lab.Command(program, nil, args...)
		if err != nil {
			t.Fatalf("deploy %v: %v\n%s", flags, err, out)
		}
		return out
	}
	tasks := func() string { return u.On(t, 1, "stack", "ps", "--quiet", "old") }
	const site = ", x-web: 'old.test:8080'"
	deploy(u.released, "")
	deploy(u.released, site)
	withData := []string{"old_db.1", "old_unnamed.1", "old_spread.1", "old_spread.2"}
	for _, task := range withData {
		u.On(t, 1, "exec", task, "busybox", "touch", "/files/"+task)
	}
	before := tasks()
	for i := u.Nodes; i >= 1; i-- {
		u.stop(t, i)
		u.Control(t, "start", fmt.Sprint("node", i))
		u.NodesAre(t, 1, "node1 Ready Reachable", "node2 Ready ")
	}
	u.knowsLevel(t, 1)

	unchanged := deploy(u.Binary, site)
	if !strings.Contains(unchanged, "has older defaults") || strings.Contains(unchanged, "Updating") {
		t.Errorf("an unchanged deploy:\n%s", unchanged)
	}
	lacksOnlyOrder := feature.AutoOrder.At(from.Level) // which only the files can show
	if out := u.On(t, 1, "status"); !lacksOnlyOrder && !strings.Contains(out, "Stack old has older defaults") {
		t.Errorf("status:\n%s", out)
	}
	adopting := deploy(u.Binary, site, "--adopt-defaults")
	t.Log(adopting)
	replaced := []string{"old_db", "old_spread", "old_unnamed"}
	if !feature.DataPaths.At(from.Level) { // a task of 0.3 cannot pass on its unnamed volume
		replaced = replaced[:2]
		if !strings.Contains(adopting, "meshswarm cp old_unnamed:/files") {
			t.Error("adopting does not say how to save the unnamed volume")
		}
	}
	if out := deploy(u.Binary, site) + u.On(t, 1, "status"); strings.Contains(out, "older defaults") {
		t.Errorf("after adopting:\n%s", out)
	}
	if now := tasks(); now != before {
		t.Errorf("the stack has the tasks\n%safter\n%s", now, before)
	}
	lab.Eventually(t, time.Minute, "adaptive snapshots", func() error {
		stats, err := ownapi.New(u.api[1]).Stats(t.Context())
		if err != nil || len(stats.VolumeSets) == 0 || !stats.VolumeSets[0].Policy.AutoPause {
			return errors.Join(err, fmt.Errorf("%d volume sets", len(stats.VolumeSets)))
		}
		return nil
	})
	for _, service := range replaced {
		u.On(t, 1, "service", "update", "--force", "--quiet", service)
	}
	for _, task := range withData {
		u.On(t, 1, "exec", task, "busybox", "ls", "/files/"+task)
	}
}
