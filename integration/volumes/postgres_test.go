package volumes

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// interruptedPostgres is postgres17, except that it ends its first replay once that has removed the file which is named
// in .interrupt.
const interruptedPostgres = `FROM postgres:17
COPY entrypoint /entrypoint
ENTRYPOINT ["sh", "/entrypoint"]
CMD ["postgres"]
`

const interruptingEntrypoint = `set -e
[ "$1" = postgres ] || exec "$@"
as='busybox start-stop-daemon -S -c postgres -p /none -x'
busybox chown -R postgres: $PGDATA; busybox chmod 700 $PGDATA
[ -s $PGDATA/PG_VERSION ] || $as initdb -- --no-sync --no-locale
if [ -e $PGDATA/.interrupt ]; then
  $as postgres -- -k /tmp -F 2>/tmp/log &
  while [ -s $PGDATA/$(busybox cat $PGDATA/.interrupt) ]; do busybox sleep 0.01; done
  kill -QUIT $!; wait $! || true
  busybox rm $PGDATA/.interrupt
fi
exec $as postgres -- -k /tmp -F
`

// ordinaryPostgres takes further mounts, options of x-copies, and further services. While the file .slow exists, a new
// task fails its check as in a long replay. Without the habit slow-start, that would stop it after the start period.
const ordinaryPostgres = `
services:
  db:
    image: interrupted:17
    healthcheck:
      test: pg_isready && test ! -e $$PGDATA/.slow -o -e /tmp/fast
      interval: 1s
      start_period: 30s
    volumes: ["pgdata:` + pgdata + `"%s]
    x-copies: {count: 1%s}
    deploy: {labels: {meshswarm-stack.habits: names}, update_config: {monitor: 100ms}}
%s
volumes: {pgdata: , run: , dumps: }
`

const (
	initScript = `, "run:/run/db",
      {type: bind, source: ./init.sql, target: /docker-entrypoint-initdb.d/init.sql, x-mount: copy}`
	migratingApp = `  app:
    image: interrupted:17
    command: [busybox, sleep, 1d]
    stop_signal: SIGKILL
    pre_start: [{command: [busybox, "true"]}]
    deploy: {update_config: {monitor: 100ms}}`
)

// postgresLab has a manager and a worker.
type postgresLab struct{ *manual }

// TestOrdinaryPostgres follows the WAL of a real server through what applications and administrators do with it.
//
//test:tags own-engine
func TestOrdinaryPostgres(t *testing.T) {
	skiptest.NotInCI(t)
	l := postgresLab{&manual{Lab: lab.NewOn(t, "", 2, 1)}}
	l.write(t, map[string]string{
		"base/Dockerfile": postgres17, "image/Dockerfile": interruptedPostgres,
		"image/entrypoint": interruptingEntrypoint,
	})
	l.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	l.RunCommands(t, 1, "meshswarm build -t postgres:17 base\nmeshswarm build -t interrupted:17 image")
	t.Run("init script", l.initScript)
	t.Run("segment switch", l.segmentSwitch)
	t.Run("template", l.template)
	t.Run("slow replay", l.slowReplay)
	t.Run("migration", l.migration)
}

// up deploys ordinaryPostgres as a stack that ends with the test.
func (l postgresLab) up(t *testing.T, stack, mounts, copies, services string) {
	t.Cleanup(func() {
		lab.CheckStatus(t)
		_, _ = l.Run("-H", l.Socket(1), "stack", "rm", "--volumes", "--force", stack)
	})
	l.deploy(t, "--wait "+stack, fmt.Sprintf(ordinaryPostgres, mounts, copies, services))
}

// await repeats a command until its output matches a pattern.
func (l postgresLab) await(t *testing.T, command, pattern string) {
	t.Helper()
	lab.Eventually(t, 2*time.Minute, pattern, func() error {
		out, _ := l.Run(append([]string{"-H", l.Socket(1)}, strings.Fields(command)...)...)
		if !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s: %s", command, out)
		}
		return nil
	})
}

func (l postgresLab) awaitWAL(t *testing.T, stack string) {
	t.Helper()
	l.await(t, "volume ls", stack+"_pgdata.*up to date")
}

// now returns the present time for --time, once the WAL has reached it.
func (l postgresLab) now(t *testing.T, stack string) string {
	t.Helper()
	l.awaitWAL(t, stack)
	at := time.Now().Add(3 * time.Second)
	lab.Eventually(t, 2*time.Minute, "the WAL reaches the present", func() error {
		out, _ := l.Run("-H", l.Socket(1), "volume", "snapshots", "--format", "{{.WAL}}", stack+"_pgdata")
		newest, _, _ := strings.Cut(out, "\n")
		if until, _ := time.ParseInLocation(time.DateTime, newest, time.Local); !until.After(at) {
			return fmt.Errorf("it reaches %q", out)
		}
		return nil
	})
	return at.Format(time.RFC3339)
}

func (l postgresLab) initScript(t *testing.T) {
	l.write(t, map[string]string{"init.sql": "select 1"})
	l.up(t, "shop", initScript, "", "")
	l.awaitWAL(t, "shop")
	l.await(t, "volume snapshots shop_pgdata", "shop_init-sql")
	l.note(t, "shop_db", "early")
	early := l.now(t, "shop")

	// The restore brings back the older script, which is no change by a task.
	l.write(t, map[string]string{"init.sql": "select 2"})
	l.RunCommands(t, 1, "meshswarm deploy --wait shop")
	l.note(t, "shop_db", "undone")
	l.RunCommands(t, 1, "meshswarm volume restore shop_pgdata --in-place --time "+early)
	lab.ExpectProblem(t, health.CodeVolumeLeftover) // a restore in place keeps what it replaces
	l.note(t, "shop_db", "restored")
	l.now(t, "shop")

	l.RunCommands(t, 1, "meshswarm volume restore --force shop_pgdata")
	l.wantNotes(t, "shop_db", "early restored")
	l.now(t, "shop")
	if out := l.RunCommands(t, 1, "meshswarm deploy --dry-run shop 2>&1"); strings.Contains(out, "warning") {
		t.Errorf("there is a warning in: %s", out)
	}

	l.write(t, map[string]string{"compose.yaml": fmt.Sprintf(ordinaryPostgres, `, "dumps:/dumps"`, "", "")})
	out := l.RunCommands(t, 1, "meshswarm deploy --dry-run shop 2>&1")
	if !strings.Contains(out, "volume shop_dumps has") {
		t.Errorf("there is no warning in: %s", out)
	}
}

func (l postgresLab) segmentSwitch(t *testing.T) {
	l.up(t, "switch", "", "", "")
	l.awaitWAL(t, "switch")
	snapshots := func() []string {
		out := l.On(t, 1, "volume", "snapshots", "switch_pgdata")
		return regexp.MustCompile(`(?m)^[0-9a-f]{12}`).FindAllString(out, -1)
	}
	before := snapshots()
	for i := range 3 {
		l.exec(t, "switch_db", "psql", "-c", fmt.Sprintf("create table t%d ()", i), "-c", "select pg_switch_wal()",
			"-c", "checkpoint")
		l.now(t, "switch")
	}
	if after := snapshots(); len(before) == 0 || !slices.Equal(before, after) {
		t.Errorf("the snapshots were %v, and are %v", before, after)
	}
}

func (l postgresLab) template(t *testing.T) {
	l.up(t, "copy", "", "", "")
	l.exec(t, "copy_db", "psql", "-c", "create database prod")
	l.exec(t, "copy_db", "psql", "prod", "-c", "create table a as select generate_series(1, 42)", "-c", "checkpoint")
	l.exec(t, "copy_db", "sh", "-c", `psql prod -Atc "select pg_relation_filepath('a')" >$PGDATA/.interrupt`)
	l.awaitWAL(t, "copy")
	l.On(t, 1, "volume", "snapshot", "copy_pgdata")
	l.exec(t, "copy_db", "psql", "-c", "create database safe template prod strategy file_copy")
	l.now(t, "copy")
	l.exec(t, "copy_db", "psql", "prod", "-c", "truncate a",
		"-c", "create table b (n int); insert into b select generate_series(1, 1000000)")
	l.RunCommands(t, 1, "meshswarm volume restore copy_pgdata --in-place --time "+l.now(t, "copy"))
	l.AwaitReplicas(t, 3*time.Minute, "copy_db", "1/1")
	t.Log(l.exec(t, "copy_db", "busybox", "cat", "/tmp/log"))
	l.await(t, "service exec copy_db psql prod -Atc select(count(*))from\"b\"", "1000000")
	if got := l.exec(t, "copy_db", "sh", "-c", "psql safe -Atc 'select count(*) from a' 2>&1 || true"); got != "42" {
		t.Errorf("the copy's table has %q", got)
	}
}

func (l postgresLab) slowReplay(t *testing.T) {
	l.up(t, "slow", "", "", "")
	l.exec(t, "slow_db", "sh", "-c", "busybox touch /tmp/fast $PGDATA/.slow")
	l.awaitWAL(t, "slow")
	l.On(t, 1, "volume", "snapshot", "slow_pgdata")
	l.note(t, "slow_db", "late")
	l.now(t, "slow")
	l.RunCommands(t, 1, "meshswarm volume restore --force slow_pgdata")
	l.await(t, "status", "it is not stopped")
	l.On(t, 1, "run", "slow_db", "busybox", "rm", pgdata+"/.slow")
	l.AwaitReplicas(t, time.Minute, "slow_db", "1/1")
	l.wantNotes(t, "slow_db", "late")
	if out := l.On(t, 1, "service", "ps", "--no-trunc", "slow_db"); strings.Contains(out, "unhealthy") {
		t.Errorf("a task was stopped:\n%s", out)
	}
}

func (l postgresLab) migration(t *testing.T) {
	l.up(t, "hooks", "", ", wal: false, every: 1h", "")
	l.On(t, 1, "volume", "snapshot", "hooks_pgdata")
	l.deploy(t, "--wait hooks", fmt.Sprintf(ordinaryPostgres, "", ", wal: false, every: 1h", migratingApp))
	l.await(t, "volume snapshots hooks_pgdata", "after the pre_start hooks of hooks_app")
}
