package volumes

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// builtShop has only built images. Its paths are sent as they would be from a laptop.
const builtShop = `services:
  db:
    build: db
    environment: {POSTGRES_PASSWORD: example}
    volumes: ["pgdata:` + pgdata + `"]
  app:
    build: app
    command: [sleep, 1d]
    stop_grace_period: 0s
    volumes:
      - {type: bind, source: ./assets, target: /srv/assets, read_only: true, x-mount: send}
      - {type: bind, source: ./media, target: /srv/media, x-mount: copy}
    deploy: {placement: {constraints: [node.role==manager]}}
  worker:
    build: worker
    command: [sleep, 1d]
    stop_grace_period: 0s
    volumes: [{type: bind, source: ./assets, target: /srv/assets, read_only: true, x-mount: send}]
    deploy: {placement: {constraints: [node.role==worker]}}
volumes:
  pgdata:
`

// TestEverythingIsLost loses all machines with their engines, and the checkout. The manual's commands bring back a
// stack with PostgreSQL, built images and large project paths, on a manager and on a worker.
//
//test:tags own-engine
func TestEverythingIsLost(t *testing.T) {
	skiptest.NotInCI(t)
	conf, objects := snapshottest.S3(t)
	m := &manual{Lab: lab.NewOn(t, "", 2, 1), objects: objects}
	m.DetectFailures(t)
	m.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	m.write(t, map[string]string{"outside.conf": conf})

	m.deployShop(t, "1")
	// The day's first backup stays, and with it the images for the rollback.
	if out := m.RunDocumented(t, 1, offSite, 1); strings.Contains(out, "runs image") {
		t.Errorf("an image that is being uploaded counts as left out:\n%s", out)
	}
	m.awaitCompleteBackup(t)
	first := m.newestObject("layers/*/*")
	before := m.bytesIn("layers/*/*", time.Time{})
	m.deployShop(t, "2")
	m.note(t, "shop_db", "early")
	m.exec(t, "shop_app", "sh", "-c", "echo saved >/srv/media/picture")
	m.RunCommands(t, 1, "meshswarm volume snapshot shop_pgdata\nmeshswarm volume snapshot shop_media")
	m.note(t, "shop_db", "late") // only the WAL has it
	committed := time.Now()
	m.awaitCompleteBackup(t)
	added := m.bytesIn("layers/*/*", first)
	t.Logf("the first deploy has uploaded %d bytes of layers, and the second %d", before, added)
	if added > 1<<20 {
		t.Error("the second deploy has uploaded unchanged layers")
	}
	lab.Eventually(t, 3*time.Minute, "the WAL in the bucket", func() error {
		m.exec(t, "shop_db", "psql", "-c", "select txid_current()")
		if !m.newestObject("wal/*/*").After(committed.Add(5 * time.Second)) {
			return errors.New("it has no upload from after the commit")
		}
		return nil
	})
	costs := regexp.MustCompile(`shop_media +every 1h +the last \dm\nshop_pgdata +WAL every 1m +the last 1m\n`)
	if out := m.On(t, 1, "status"); !costs.MatchString(out) {
		t.Errorf("status does not say what a disaster would cost:\n%s", out)
	}

	m.Control(t, "kill", "node1", "node2")
	m.lose(t)
	m.recoverShop(t)
	lab.ExpectProblem(t, health.CodeTaskFailed, "shop_app") // on the lost manager, which is now listed as a worker
	m.wantNotes(t, "shop_db", "early late")
	m.wantShop(t, "2")
	m.awaitCompleteBackup(t)
	m.On(t, 1, "stack", "rollback", "shop")
	m.wantShop(t, "1")
}

// largeFile cannot be compressed, and is too large for a secret.
var largeFile = func() string {
	data := make([]byte, 5<<20)
	rand.Read(data)
	return string(data)
}()

// deployShop deploys builtShop, whose versions differ only in the top layers of two images.
func (m *manual) deployShop(t *testing.T, version string) {
	const dockerfile = "FROM " + images.Postgres + "\nCOPY version /version\n"
	m.write(t, map[string]string{
		"shop/compose.yaml": builtShop, "shop/db/Dockerfile": postgres17,
		"shop/assets/large": largeFile, "shop/assets/name": "asset ",
		"shop/media/large": largeFile[1:], "shop/media/logo": "logo ",
		"shop/app/Dockerfile": dockerfile, "shop/app/version": "app-" + version + " ",
		"shop/worker/Dockerfile": dockerfile, "shop/worker/version": "worker-" + version + " ",
	})
	m.RunCommands(t, 1, "cd shop && meshswarm deploy --build shop")
}

// recoverShop follows the manual on two new machines.
func (m *manual) recoverShop(t *testing.T) {
	t.Cleanup(func() {
		lab.CheckStatus(t)
		for _, i := range []int{2, 1} {
			_, _ = m.Run("-H", m.Socket(i), "down")
		}
	})
	began := time.Now()
	if out := m.RunDocumented(t, 1, lostSwarm, 0); strings.Contains(out, "lack") {
		t.Errorf("the backup is not complete:\n%s", out)
	}
	token := strings.TrimSpace(m.RunCommands(t, 1, "meshswarm join-token --quiet worker"))
	m.RunCommands(t, 2, fmt.Sprintf("meshswarm up --detach --advertise-addr 192.0.2.1 --join %s --token %s",
		lab.Addr(1), token))
	m.NodesAre(t, 1, "node1 Down ", "node2 Down ")
	m.RunCommands(t, 1, strings.Replace(lab.Documented(t, "guides/recovery")[lostSwarm][1], " node3", "", 1))
	for _, service := range []string{"shop_db", "shop_app", "shop_worker"} {
		m.AwaitReplicas(t, 3*time.Minute, service, "1/1")
	}
	t.Logf("the recovery took %v", time.Since(began).Round(time.Second))
}

// wantShop checks the images and files of the tasks.
func (m *manual) wantShop(t *testing.T, version string) {
	t.Helper()
	got := m.exec(t, "shop_app", "busybox", "cat", "/version", "/srv/assets/name", "/srv/media/logo",
		"/srv/media/picture")
	got += ", " + m.exec(t, "shop_worker", "busybox", "cat", "/version", "/srv/assets/name")
	got += ", " + m.exec(t, "shop_worker", "sh", "-c", "busybox wc -c </srv/assets/large")
	want := fmt.Sprintf("app-%s asset logo saved, worker-%[1]s asset, %d", version, len(largeFile))
	if got != want {
		t.Errorf("the tasks have %q, want %q", got, want)
	}
}

// awaitCompleteBackup waits until a state backup has all changes so far, and `status` misses nothing in the bucket.
func (m *manual) awaitCompleteBackup(t *testing.T) {
	t.Helper()
	changed := time.Now()
	m.RunCommands(t, 1, "echo x | meshswarm config create "+rand.Text()+" -")
	lab.Eventually(t, 3*time.Minute, "a complete backup", func() error {
		if !m.newestObject("backups/*/*").After(changed) {
			return errors.New("the newest state backup is too old")
		}
		out, err := m.Run("-H", m.Socket(1), "status")
		if err != nil || strings.Contains(out, "off-site") {
			return fmt.Errorf("%s %v", out, err)
		}
		return nil
	})
}

// objectsLike describes the objects in the bucket whose names end with a pattern.
func (m *manual) objectsLike(pattern string) (found []os.FileInfo) {
	_ = filepath.Walk(m.objects, func(path string, info os.FileInfo, err error) error {
		parts := strings.Split(path, "/")
		end := filepath.Join(parts[max(0, len(parts)-strings.Count(pattern, "/")-1):]...)
		if matches, _ := filepath.Match(pattern, end); matches && err == nil {
			found = append(found, info)
		}
		return nil
	})
	return found
}

func (m *manual) newestObject(pattern string) time.Time {
	times := []time.Time{{}}
	for _, o := range m.objectsLike(pattern) {
		times = append(times, o.ModTime())
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// bytesIn adds up the objects that were written after a time.
func (m *manual) bytesIn(pattern string, after time.Time) (size int64) {
	for _, o := range m.objectsLike(pattern) {
		if o.ModTime().After(after) {
			size += o.Size()
		}
	}
	return size
}
