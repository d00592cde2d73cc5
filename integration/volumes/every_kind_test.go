package volumes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot/snapshottest"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// everyKind keeps its data as public projects do: three PostgreSQL servers miss their volumes, and MariaDB has a
// directory of the project. The site has only a cache.
const everyKind = `x-postgres: &postgres
  environment: {POSTGRES_PASSWORD_FILE: /password, POSTGRES_DB: shop, PGUSER: postgres}
services:
  unmounted:
    <<: *postgres
    image: postgres:18
  parent:
    <<: *postgres
    image: postgres:18-old-layout
    volumes: ["parent:/var/lib/postgresql"]
    x-copies: {count: 1, failover: 15s}
  beside:
    <<: *postgres
    image: postgres:18
    volumes: ["beside:/var/lib/postgresql/18/data"]
    x-copies: {count: 1, failover: 15s}
  maria:
    image: mariadb:10
    volumes: ["./data:/var/lib/mysql"]
  redis:
    image: redis:7
    command: [redis-server, --save, "60", "1", --loglevel, warning]
    volumes: ["redis:/data"]
  site:
    image: site:1
volumes: {parent: , beside: , redis: }
`

// withShellTools begins the other images.
const withShellTools = `FROM ` + images.Applications + `
RUN ["busybox", "--install", "-s", "/bin"]`

const mariaImage = withShellTools + `
RUN echo mysql:x:998:998::/:/bin/false >>/etc/passwd && echo mysql:x:998: >>/etc/group
VOLUME /var/lib/mysql
COPY --chmod=644 maria-entrypoint /entrypoint
ENTRYPOINT ["sh", "/entrypoint"]
`

const mariaEntrypoint = `set -e
options='--datadir=/var/lib/mysql --innodb-log-file-size=8M --innodb-buffer-pool-size=16M --skip-name-resolve'
if [ "$(id -u)" = 0 ]; then
  mkdir -p /run/mysqld
  chown -R mysql: /var/lib/mysql /run/mysqld
  exec gosu mysql sh "$0"
fi
[ -d /var/lib/mysql/mysql ] || mariadb-install-db $options --skip-test-db
exec mariadbd $options --skip-grant-tables
`

const redisImage = withShellTools + `
VOLUME /data
WORKDIR /data
`

const siteImage = withShellTools + `
VOLUME /tmp
STOPSIGNAL SIGKILL
CMD ["sh", "-c", "echo page >/tmp/cached; exec sleep 1d"]
`

// noteStore is a service of everyKind, with the scripts that add the note $0, and print all notes.
type noteStore struct{ service, add, print string }

func postgresNotes(service string) noteStore {
	return noteStore{
		service: service,
		add: `psql -c 'create table if not exists notes (note text unique)' ` +
			`-c "insert into notes values ('$0') on conflict do nothing"`,
		print: `psql -Atc 'select note from notes order by note'`,
	}
}

var noteStores = []noteStore{
	postgresNotes("all_unmounted"), postgresNotes("all_parent"), postgresNotes("all_beside"),
	{
		service: "all_maria",
		add: `mariadb -e "create database if not exists d; create table if not exists d.notes (note char(9) unique);
			insert ignore into d.notes values ('$0')"`,
		print: `mariadb -Ne 'select note from d.notes order by note'`,
	},
	{
		service: "all_redis",
		add:     `redis-cli -e sadd notes $0 && redis-cli -e save`,
		print:   `redis-cli -e sort notes alpha`,
	},
}

// everyKindLab has a manager and two workers.
type everyKindLab struct{ *manual }

// TestEveryKindOfData loses the node of everyKind, and then all nodes. Each server gets its rows back both times.
//
//test:tags own-engine postgres
func TestEveryKindOfData(t *testing.T) {
	skiptest.NotInCI(t)

	conf, objects := snapshottest.S3(t)
	l := everyKindLab{&manual{Lab: lab.NewOn(t, "", 3, 1), objects: objects}}
	l.DetectFailures(t)
	l.buildImages(t)
	l.write(t, map[string]string{"outside.conf": conf, "project/compose.yaml": everyKind})

	l.only(t, 2)
	l.RunCommands(t, 1, "cd project && meshswarm deploy --wait all")
	l.only(t, 1, 2, 3)
	l.add(t, "first")
	l.RunDocumented(t, 1, offSite, 1)
	l.rehearse(t)

	l.cutPower(t, 2)
	l.awaitFailovers(t)
	l.RunCommands(t, 1, "meshswarm node rm --force node2\nmeshswarm volume restore --all --node node3")
	l.wantAll(t, "first")

	l.add(t, "second")
	l.RunCommands(t, 1, "meshswarm stack stop all") // each set sends a final snapshot
	t.Log(l.On(t, 1, "backup", "--verify"))

	l.cutPower(t, 3)
	l.cutPower(t, 1)
	l.lose(t)
	lab.ExpectProblem(t, health.CodeVolumeCopy) // the new swarm has no node for copies
	t.Cleanup(func() {
		lab.CheckStatus(t)
		_, _ = l.Run("-H", l.Socket(1), "down")
	})

	l.RunDocumented(t, 1, lostSwarm, 0)
	l.NodesAre(t, 1, "node1 Down ", "node3 Down ")
	l.RunCommands(t, 1, strings.Replace(lab.Documented(t, "guides/recovery")[lostSwarm][1], " node2", "", 1))
	l.RunCommands(t, 1, "meshswarm stack start all")
	l.wantAll(t, "first second")
}

func (l everyKindLab) buildImages(t *testing.T) {
	server := images.Postgres
	if *newestPostgres {
		server = images.NewestPostgres
	}
	l.LoadArchive(t, lab.EngineHost(t), server)

	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, l.Socket(1)), images.Applications); err != nil {
		t.Fatal(err)
	}

	postgres := func(data, volume string) string {
		return fmt.Sprintf(officialPostgres, server, data, volume) + "COPY --chmod=644 password /password\n"
	}
	l.write(t, map[string]string{
		"image/entrypoint": officialEntrypoint, "image/password": "example", "image/maria-entrypoint": mariaEntrypoint,
		"image/18":  postgres("/var/lib/postgresql/18/docker", "/var/lib/postgresql"),
		"image/old": postgres(pgdata, pgdata),

		"image/maria": mariaImage, "image/redis": redisImage, "image/site": siteImage,
	})

	l.RunCommands(t, 1, `meshswarm build -t postgres:18 -f image/18 image
		meshswarm build -t postgres:18-old-layout -f image/old image
		meshswarm build -t mariadb:10 -f image/maria image
		meshswarm build -t redis:7 -f image/redis image
		meshswarm build -t site:1 -f image/site image`)
}

func (l everyKindLab) add(t *testing.T, note string) {
	t.Helper()

	for _, s := range noteStores {
		l.exec(t, s.service, "sh", "-ec", s.add, note)
	}
}

func (l everyKindLab) wantAll(t *testing.T, want string) {
	t.Helper()

	for _, s := range noteStores {
		l.AwaitReplicas(t, 3*time.Minute, s.service, "1/1")
		if got := strings.Join(strings.Fields(l.exec(t, s.service, "sh", "-ec", s.print)), " "); got != want {
			t.Errorf("%s has the notes %q, want %q", s.service, got, want)
		}
	}
}

// rehearse runs one rehearsal, which has to start every database.
func (l everyKindLab) rehearse(t *testing.T) {
	t.Helper()

	out := l.On(t, 1, "backup", "--verify")
	t.Log(out)

	if started := strings.Count(out, "started on"); started != len(noteStores) {
		t.Errorf("the rehearsal has started %d of %d databases", started, len(noteStores))
	}
}

// cutPower kills a node with its containers. The nodes share this machine, so it also removes the project's data.
func (l everyKindLab) cutPower(t *testing.T, node int) {
	t.Helper()

	var pids string
	if containers := strings.Fields(l.Docker(t, node, "ps", "--quiet")); len(containers) > 0 {
		pids = l.Docker(t, node, append([]string{"inspect", "--format", "{{.State.Pid}}"}, containers...)...)
	}

	l.Control(t, "kill", fmt.Sprint("node", node))
	for text := range strings.FieldsSeq(pids) {
		if pid, _ := strconv.Atoi(text); pid > 1 {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended by itself
		}
	}

	lab.Eventually(t, time.Minute, "the project's data is gone", func() error {
		return os.RemoveAll(filepath.Join(l.Dir, "project/data"))
	})
}

// awaitFailovers checks which services go on without node2, for longer than any limited wait for data.
func (l everyKindLab) awaitFailovers(t *testing.T) {
	t.Helper()
	lost := time.Now()

	for _, service := range []string{"all_parent", "all_beside", "all_site"} {
		lab.Eventually(t, 3*time.Minute, service+" runs on another node", func() error {
			if !l.hasLeftNode2(t, service) {
				return errors.New("it has no running task there")
			}
			return nil
		})
	}

	waiting := []string{"all_unmounted", "all_maria", "all_redis"}
	lab.Eventually(t, 3*time.Minute, "the other services stay with their data", func() error {
		for _, service := range waiting {
			if l.hasLeftNode2(t, service) {
				t.Fatalf("%s has started without its data", service)
			}
		}
		if waited := time.Since(lost); waited < 80*time.Second {
			return fmt.Errorf("they have only waited for %v", waited)
		}
		return nil
	})

	status, _ := l.Run("-H", l.Socket(1), "status")
	t.Log(status)
	for _, service := range waiting {
		if !strings.Contains(status, service) {
			t.Errorf("status does not name %s", service)
		}
	}
}

func (l everyKindLab) hasLeftNode2(t *testing.T, service string) bool {
	t.Helper()

	out := l.On(t, 1, "service", "ps", "--format", "{{.Node}} {{.CurrentState}}", service)
	return strings.Contains(out, "node1 Running") || strings.Contains(out, "node3 Running")
}
