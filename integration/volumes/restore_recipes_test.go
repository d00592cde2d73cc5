package volumes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// replicatedShop takes the image and the target of its volume.
const replicatedShop = `
services:
  db:
    image: %s
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /password}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 200ms, start_period: 2m}
    volumes: ["pgdata:%s"]
    x-copies: 1
    deploy: {update_config: {monitor: 100ms}}
volumes:
  pgdata:
`

// asOfficial ends officialPostgres. A server that is started without options has its socket at the usual path.
const asOfficial = `COPY --chmod=644 password /password
RUN ["busybox", "mkdir", "-p", "-m", "1777", "/var/run/postgresql"]
ENV PGHOST=/var/run/postgresql
`

// postgresLayouts are those of the official images.
var postgresLayouts = []struct{ stack, image, target, data string }{
	{"old", "postgres:17", pgdata, pgdata},
	{"new", "postgres:18", "/var/lib/postgresql", "/var/lib/postgresql/18/docker"},
}

// restoredShop is a reader of the guide to backups whose stack has another name than "shop".
type restoredShop struct {
	postgresLab
	stack string
}

// TestRestoreRecipes runs the guide's restores to a point in time, with each layout of PostgreSQL's files.
//
//test:tags own-engine
func TestRestoreRecipes(t *testing.T) {
	skiptest.NotInCI(t)

	builder := images.Builder{Dir: "bin/images", Out: t.Output()}
	if _, err := builder.File(images.Mail); err != nil { // only this one has pg_ctl
		skiptest.Lacks(t, "%v", err)
	}

	l := postgresLab{&manual{Lab: lab.NewOn(t, "", 2, 1)}}
	if err := builder.Ensure(t.Context(), lab.Connect(t, l.Socket(1)), images.Mail); err != nil {
		t.Fatal(err)
	}

	for _, layout := range postgresLayouts {
		t.Run(layout.image, func(t *testing.T) {
			l.write(t, map[string]string{
				"image/entrypoint": strings.Replace(officialEntrypoint, " -k /tmp", "", 1),
				"image/password":   "example",
				"image/Dockerfile": fmt.Sprintf(officialPostgres, images.Mail, layout.data, layout.target) + asOfficial,
			})
			l.RunCommands(t, 1, "meshswarm build -t "+layout.image+" image")

			l.only(t, 2) // not the manager, which gets the volumes of `volume restore --as`
			l.deploy(t, "--wait "+layout.stack, fmt.Sprintf(replicatedShop, layout.image, layout.target))
			l.only(t, 1, 2)

			s := restoredShop{l, layout.stack}
			s.sql(t, "create table orders as select generate_series(1, 2000) n; create table visits (n int)")
			before := l.now(t, s.stack)
			s.sql(t, "delete from orders where n > 1000; insert into visits values (1)")

			task := s.tasks(t)
			if layout.target != pgdata {
				s.mountAtWrongPath(t, before)
			}
			s.oneTable(t, before)
			if now := s.tasks(t); now != task {
				t.Errorf("production had the tasks %s, and has %s", task, now)
			}
			s.pointInTime(t, before)
		})
	}
}

// sql fails the test if the database does not answer at the first attempt.
func (s restoredShop) sql(t *testing.T, statement string) string {
	t.Helper()
	return strings.TrimSpace(s.On(t, 1, "exec", s.stack+"_db", "psql", "-U", "postgres", "-Atqc", statement, "shop"))
}

func (s restoredShop) wantRows(t *testing.T, orders, visits int) {
	t.Helper()
	got := s.sql(t, "select (select count(*) from orders), (select count(*) from visits)")
	if want := fmt.Sprint(orders, "|", visits); got != want {
		t.Fatalf("the numbers of orders and visits are %s, want %s", got, want)
	}
}

func (s restoredShop) tasks(t *testing.T) string {
	t.Helper()
	return s.RunCommands(t, 1, "meshswarm service ps --format '{{.ID}} {{.Name}}' "+s.stack+"_db | grep -v '[.]run'")
}

// recipe returns the block under a heading, with another time than the guide's example.
func (s restoredShop) recipe(t *testing.T, heading, example, at string) string {
	t.Helper()
	block := lab.Documented(t, "guides/backups")[heading][0]
	if !strings.Contains(block, "--time "+example) {
		t.Fatalf("the recipe has another time than %s:\n%s", example, block)
	}
	return strings.NewReplacer("shop_", s.stack+"_", "--time "+example, "--time "+at).Replace(block)
}

// mountAtWrongPath starts a server with the path of the other layout, which leaves production's files at PGDATA.
func (s restoredShop) mountAtWrongPath(t *testing.T, at string) {
	s.On(t, 1, "volume", "restore", s.stack+"_pgdata", "--time", at, "--as", "misplaced", "--node", "node2")

	out, err := s.Run("-H", s.Socket(1), "run", "-T", "-v", "misplaced:"+pgdata, "--user", "postgres", "--entrypoint",
		"sh", s.stack+"_db", "-c", "pg_ctl start")
	if err == nil || !strings.Contains(out, "/var/lib/postgresql is read-only for this command") {
		t.Errorf("a second server on production's files: got %v, want a failure that names the mount:\n%s", err, out)
	}
	s.wantRows(t, 1000, 1)
}

func (s restoredShop) oneTable(t *testing.T, at string) {
	s.RunCommands(t, 1, s.recipe(t, "Restore one table", "10m", at))

	s.RunCommands(t, 1, "grep -qx 2000 orders.sql")
	s.sql(t, "insert into visits values (2); checkpoint")
	s.wantRows(t, 2000, 2)
}

func (s restoredShop) pointInTime(t *testing.T, at string) {
	s.sql(t, "drop table orders")
	s.RunCommands(t, 1, s.recipe(t, "Return to a point in time", `"2026-05-01 14:30:05"`, at))
	s.wantRows(t, 2000, 0)
}
