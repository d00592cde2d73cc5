package volumes

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// verifiedStack has PostgreSQL on a worker. In a rehearsal, its container has no network and no bind mount, and a file
// in its volume can make it wait, or start a new database.
const verifiedStack = `
services:
  db:
    image: %s
    user: postgres
    volumes:
      - data:/data
      - %s:/archive
      - {type: bind, source: ./settings.conf, target: /settings.conf, read_only: true, x-mount: send}
      - {type: bind, source: ./writable.conf, target: /writable.conf, x-mount: copy}
      - {type: bind, source: ./large, target: /large, read_only: true, x-mount: send}
    secrets: [password]
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.role == worker]}}
    x-copies: {count: 0, outside-every: 1h}
    healthcheck: {test: [CMD, pg_isready, -h, /tmp], interval: 1s, start_period: 5m}
    command:
      - sh
      - -ec
      - |
        if [ ! -e /archive/production ]; then
          [ $$(busybox grep -c : /proc/net/dev) = 1 ] || ! busybox ip route | busybox grep .
          [ ! -e /data/wait ] || busybox sleep 1d
          [ ! -e /data/wipe ] || busybox rm -r /data/db
        fi
        [ -d /data/db ] || initdb -D /data/db --pwfile=/run/secrets/password --no-locale --no-sync
        busybox grep -q shared_buffers /settings.conf
        busybox grep -q work_mem /writable.conf
        [ -s /large/file ]
        exec postgres -D /data/db -c unix_socket_directories=/tmp -c shared_buffers=8MB
secrets:
  password: {file: backup.key}
volumes:
  data:
`

const verifying = "Verify that the backups restore"

// verifiedSwarm is a swarm whose backups are in a real S3 server.
type verifiedSwarm struct {
	*lab.Lab
	// store is the file that describes the bucket, objects its directory, and snapshot the ID of the newest there.
	store, objects, snapshot string
}

func (s verifiedSwarm) sh(t *testing.T, script string) string {
	return s.On(t, 1, "service", "exec", "shop_db", "sh", "-ec", script)
}

func (s verifiedSwarm) find(pattern string) []string {
	names, _ := filepath.Glob(s.objects + "/swarm/one/" + pattern) // the patterns are valid
	return names
}

// wantFailure runs a rehearsal that has to fail, with an output that matches want.
func (s verifiedSwarm) wantFailure(t *testing.T, want string, flags ...string) {
	t.Helper()
	out, err := s.Run(append([]string{"-H", s.Socket(1), "backup", "--verify"}, flags...)...)
	t.Log(out)
	if err == nil || !regexp.MustCompile(want).MatchString(out) {
		t.Errorf("want a failure with %q, got %v", want, err)
	}
}

// scratch returns the containers and volumes of rehearsals in the worker's engine.
func (s verifiedSwarm) scratch(t *testing.T) (names []string) {
	dir, _ := filepath.Glob(s.Data(2) + "/engine/volumes/meshswarm-verify-*")
	containers, err := s.TryDocker(2, "ps", "--all", "--filter", "name=meshswarm-verify", "--format", "{{.State}}")
	if err != nil {
		containers = err.Error()
	}
	return append(dir, strings.Fields(containers)...)
}

// TestVerify rehearses recoveries of PostgreSQL: intact, interrupted, and with each kind of object damaged.
//
//test:tags own-engine
func TestVerify(t *testing.T) {
	skiptest.NotInCI(t)
	store, objects := snapshottest.S3(t)
	s := verifiedSwarm{Lab: lab.NewOn(t, "", 2, 1), store: store, objects: objects}
	s.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	archive, large := t.TempDir(), make([]byte, 2<<20) // which travels in an image
	_, _ = rand.Read(large)
	if err := os.Mkdir(s.Dir+"/large", 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		s.Dir + "/outside.conf": store, s.Dir + "/backup.key": "correct horse battery", archive + "/production": "",
		s.Dir + "/wrong.key": "wrong horse battery", s.Dir + "/settings.conf": "shared_buffers = 8MB",
		s.Dir + "/writable.conf": "work_mem = 1MB",
		s.Dir + "/large/file":    string(large),
		s.Dir + "/wrong.conf":    strings.Replace(store, "MDEy", "AAAA", 1),
		s.Dir + "/compose.yaml":  fmt.Sprintf(verifiedStack, images.Postgres, archive),
	} {
		if err := errors.Join(os.WriteFile(name, []byte(text), 0o644), os.Chmod(archive, 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	s.wantFailure(t, "the swarm has no off-site backups")
	s.RunCommands(t, 1, "meshswarm deploy --wait shop\nmeshswarm backup --outside outside.conf --passphrase-file "+
		"backup.key\nmeshswarm volume snapshot shop_data")
	s.sh(t, "psql -h /tmp -c 'create table t (n int)'")
	s.snapshot = strings.TrimSpace(s.On(t, 1, "volume", "snapshot", "shop_data"))
	task := s.On(t, 1, "service", "ps", "--quiet", "shop_db")
	lab.Eventually(t, 5*time.Minute, "the bucket has three objects of the WAL", func() error {
		s.sh(t, "psql -h /tmp -c 'insert into t values (1)'")
		if found := s.find("wal/*/*"); len(found) < 3 {
			return fmt.Errorf("it has %v", found)
		}
		return nil
	})
	s.schedule(t)
	s.passes(t)
	t.Run("keys", s.checkKeys)
	t.Run("damage", s.checkDamage)
	t.Run("remedies", s.checkRemedies)
	t.Run("new database", func(t *testing.T) {
		s.sh(t, ">/data/wipe")
		s.On(t, 1, "volume", "snapshot", "shop_data")
		s.wantFailure(t, "has replaced the restored database")
		showing(t, s.Lab)("may not be recoverable", "status")
	})
	t.Run("interruptions", s.checkInterruptions)
	s.sh(t, "busybox rm -f /data/wipe /data/wait")
	s.On(t, 1, "volume", "snapshot", "shop_data")
	s.passes(t)
	out, _ := s.Run("-H", s.Socket(1), "status")
	if strings.Contains(out, "recoverable") || !strings.Contains(out, "rehearsal of a recovery passed") {
		t.Errorf("the warning stays:\n%s", out)
	}
	t.Run("another server", s.checkRedis)
	if now := s.On(t, 1, "service", "ps", "--quiet", "shop_db"); now != task {
		t.Errorf("the database's task was %s, and is %s", task, now)
	}
}

// schedule runs the guide's commands, and waits for the backup that their change of the state causes. If that began
// later, the leader would write to the objects that checkDamage changes and puts back.
func (s verifiedSwarm) schedule(t *testing.T) {
	before := slices.Max(s.find("images/*/*"))
	t.Log(s.RunDocumented(t, 1, verifying, 0))
	lab.Eventually(t, 5*time.Minute, "a new backup with its list of images", func() error {
		list, backup := slices.Max(s.find("images/*/*")), slices.Max(s.find("backups/*/*"))
		if list == before || filepath.Base(list) != filepath.Base(backup) {
			return fmt.Errorf("the newest are %s and %s", backup, list)
		}
		return nil
	})
}

func (s verifiedSwarm) passes(t *testing.T) {
	t.Helper()
	out := s.RunCommands(t, 1, "meshswarm backup --verify --format json 2>/dev/null || true")
	t.Log(out)
	var report api.Rehearsal
	if err := json.Unmarshal([]byte(out), &report); err != nil || !report.Passed {
		t.Fatalf("the rehearsal has not passed: %v", err)
	}
	if p := report.Parts[len(report.Parts)-1]; p.Result != api.PartStarted || p.Node != "node2" {
		t.Fatalf("the database was not started on its node: %+v", p)
	}
	if left := s.scratch(t); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// checkRedis starts a database on the leader itself, and right after its backup has begun.
func (s verifiedSwarm) checkRedis(t *testing.T) {
	s.LoadArchive(t, lab.EngineHost(t), images.Redis)
	s.On(t, 1, "service", "create", "--name", "cache", "--constraint", "node.role==manager", "--mount",
		"src=cache,dst=/data", "--label", "meshswarm.volumes.backup=true", images.Redis, "--appendonly", "yes")
	out := s.RunCommands(t, 1, "meshswarm service exec cache redis-cli set a 1\nmeshswarm volume snapshot cache\n"+
		"meshswarm backup --verify")
	if !strings.Contains(out, "started on node1") {
		t.Errorf("Redis was not started:\n%s", out)
	}
}

func (s verifiedSwarm) checkKeys(t *testing.T) {
	with := func(store, key string) []string {
		return []string{"--outside", s.Dir + "/" + store, "--passphrase-file", s.Dir + "/" + key}
	}
	const noNode = 3
	if out := s.RunDocumented(t, noNode, verifying, 1); !strings.Contains(out, "only a swarm starts databases") {
		t.Errorf("without a swarm:\n%s", out)
	}
	s.wantFailure(t, "does not open", with("outside.conf", "wrong.key")...)
	s.wantFailure(t, "another key", with("wrong.conf", "backup.key")...)
}

func (s verifiedSwarm) largest(pattern string) string {
	size := func(name string) int64 {
		info, err := os.Stat(name)
		if err != nil {
			return 0
		}
		return info.Size()
	}
	return slices.MaxFunc(s.find(pattern), func(a, b string) int { return cmp.Compare(size(a), size(b)) })
}

// write replaces an object, or deletes it if data is nil. The server would not notice a change of its files.
func (s verifiedSwarm) write(t *testing.T, name string, data []byte) {
	t.Helper()
	settings := map[string]string{}
	for line := range strings.FieldsSeq(s.store) {
		key, value, _ := strings.Cut(line, "=")
		settings[key] = value
	}
	action := "rcat"
	if data == nil {
		action = "deletefile"
	}
	client := exec.Command("rclone", action, "--config", "", "--s3-provider", "Rclone", "--s3-no-check-bucket",
		"--streaming-upload-cutoff", "32M", "--s3-endpoint", settings["endpoint"],
		":s3:"+settings["bucket"]+strings.TrimPrefix(name, s.objects))
	client.Env = []string{
		"RCLONE_S3_ACCESS_KEY_ID=" + settings["access-key-id"],
		"RCLONE_S3_SECRET_ACCESS_KEY=" + settings["secret-access-key"],
	}
	client.Stdin = bytes.NewReader(data)
	if out, err := client.CombinedOutput(); err != nil {
		t.Fatalf("%s %v", out, err)
	}
}

func (s verifiedSwarm) checkDamage(t *testing.T) {
	const deleted = 0
	last := func(n int) func(string) string { // by the time at the end of the name
		return func(pattern string) string {
			names := s.find(pattern)
			end := func(name string) string { return name[strings.LastIndexAny(name, "/-"):] }
			slices.SortFunc(names, func(a, b string) int { return cmp.Compare(end(a), end(b)) })
			return names[len(names)-n]
		}
	}
	newest, second, largest := last(1), last(2), s.largest
	for _, c := range []struct {
		choose  func(string) string
		pattern string
		at      int // the byte to change; from the end if it is negative
		want    string
	}{
		{newest, "backups/*/*", 50, "NAME is damaged"},
		{newest, "backups/*/*", deleted, "the swarm's state: "},
		{newest, "images/*/*", 50, "NAME cannot be read"},
		{newest, "images/*/*", deleted, "NAME is missing"},
		{largest, "layers/*/*", 50, "NAME cannot be read"},
		{largest, "layers/*/*", deleted, "NAME is missing"},
		{newest, "snapshots/*/" + s.snapshot, 50, "NAME cannot be read"},
		{largest, "packs/*/*/*", 30, "the manifest of snapshot"},
		{largest, "packs/*/*/*", -10, "the index at the end of the pack"},
		{largest, "packs/*/*/*", 1 << 20, "NAME is damaged"},
		// The first failure of the volume has made its holder check the store, and that would have replaced these.
		{newest, "snapshots/*/" + s.snapshot, deleted, "the newest snapshot, NAME"},
		{largest, "packs/*/*/*", deleted, "a pack is missing"},
		{second, "wal/*/*", deleted, "is missing, before wal/"},
		{second, "wal/*/*", 50, "NAME cannot be read"},
		{newest, "wal/*/*", deleted, "the end of the WAL is missing|is missing, before wal/"},
	} {
		name := c.choose(c.pattern)
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		var spoiled []byte
		if c.at != deleted {
			spoiled = slices.Clone(data)
			spoiled[(c.at+len(data))%len(data)] ^= 1
		}
		s.write(t, name, spoiled)
		s.wantFailure(t, strings.ReplaceAll(c.want, "NAME", filepath.Base(name)))
		s.write(t, name, data)
	}
}

// checkRemedies loses a pack and a layer for good, and does what the report says.
func (s verifiedSwarm) checkRemedies(t *testing.T) {
	s.write(t, s.largest("layers/*/*"), nil)
	s.write(t, s.largest("packs/*/*/*"), nil)
	s.wantFailure(t, "`meshswarm backup --images`")
	s.On(t, 1, "backup", "--images")
	older := s.RunCommands(t, 1, "meshswarm volume snapshots --quiet --outside outside.conf shop_data")
	s.On(t, 1, "volume", "snapshot", "shop_data")
	for id := range strings.FieldsSeq(older) {
		s.On(t, 1, "volume", "snapshot", "shop_data", "--remove", id)
	}
	t.Log(s.RunCommands(t, 1, "meshswarm backup --verify"))
}

func (s verifiedSwarm) checkInterruptions(t *testing.T) {
	s.sh(t, ">/data/wait")
	s.On(t, 1, "volume", "snapshot", "shop_data")
	for _, crash := range []bool{false, true} {
		command := exec.CommandContext(t.Context(), s.Binary, "-H", s.Socket(1), "backup", "--verify")
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		lab.Eventually(t, time.Minute, "the database starts", func() error {
			if found := s.scratch(t); len(found) != 2 || found[1] != "running" {
				return fmt.Errorf("the engine has %v", found)
			}
			return nil
		})
		s.wantFailure(t, "a rehearsal is under way")
		if crash {
			s.Control(t, "kill", "node2")
		}
		_ = errors.Join(command.Process.Kill(), command.Wait()) // it may have ended with the node
		if crash {
			s.Control(t, "start", "node2")
		}
		lab.Eventually(t, time.Minute, "the scratch space is gone", func() error {
			if left := s.scratch(t); len(left) > 0 {
				return fmt.Errorf("the engine has %v", left)
			}
			return nil
		})
	}
}
