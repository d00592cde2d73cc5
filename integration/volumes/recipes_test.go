package volumes

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

var newestPostgres = flag.Bool("newest-postgres", false,
	"TestRecipes upgrades to "+images.NewestPostgres+", and TestEveryKindOfData runs it instead of Debian's")

// officialPostgres has the paths and variables of the official image. It takes the base, PGDATA and the VOLUME.
const officialPostgres = `FROM %s
ENV PGDATA=%s PGHOST=/tmp
VOLUME %s
STOPSIGNAL SIGINT
COPY entrypoint /entrypoint
ENTRYPOINT ["sh", "/entrypoint"]
CMD ["postgres"]
`

// officialEntrypoint sets the password only in a new database, and asks for it only over the network.
const officialEntrypoint = `set -e
[ "$1" = postgres ] || exec "$@"
as='busybox start-stop-daemon -S -c postgres -p /none -x'
busybox mkdir -p $PGDATA; busybox chown -R postgres: /var/lib/postgresql; busybox chmod 700 $PGDATA
if [ ! -s $PGDATA/PG_VERSION ]; then
  $as $(command -v initdb) -- --no-sync --no-locale --pwfile $POSTGRES_PASSWORD_FILE
  echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf
  echo "CREATE DATABASE $POSTGRES_DB" | $as $(command -v postgres) -- --single -F postgres
fi
exec $as $(command -v postgres) -- -k /tmp -h '*' -F
`

const shopWeb = `FROM ` + images.Postgres + `
STOPSIGNAL SIGKILL
CMD ["busybox", "httpd", "-f", "-p", "8000"]
`

// impatient is an override that only shortens the waits of the page's project.
const impatient = `
services:
  web: {deploy: {update_config: {monitor: 100ms}}}
  db: {deploy: {update_config: {monitor: 100ms}}, healthcheck: {interval: 200ms, start_period: 2m}}
`

// recipes is a reader of docs/reference/databases.md.
type recipes struct {
	*manual
	project string
}

// TestRecipes runs the blocks of that page as they are written, with PostgreSQL.
//
//test:tags own-engine postgres
func TestRecipes(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Program(t, "openssl", "openssl")
	r := &recipes{manual: &manual{Lab: lab.NewOn(t, "", 1, 1), unread: lab.Documented(t, "reference/databases")}}
	newer := images.Postgres
	r.LoadArchive(t, lab.EngineHost(t), images.Postgres)
	if *newestPostgres {
		newer = images.NewestPostgres
		r.LoadArchive(t, lab.EngineHost(t), newer)
	}
	r.UseWebPorts(t)
	r.project = r.block(t, "The example project", 0)
	r.write(t, map[string]string{
		"image/entrypoint": officialEntrypoint, "image/web": shopWeb,
		"image/17": fmt.Sprintf(officialPostgres, images.Postgres, pgdata, pgdata),
		"image/18": fmt.Sprintf(officialPostgres, newer, "/var/lib/postgresql/18/docker", "/var/lib/postgresql"),

		"compose.yaml": r.project, "compose.override.yaml": impatient, "password.txt": "first\n",
		".env": "DOMAIN=shop.test\nSMTP_URL=smtp://production\nPAYMENT_KEY=live\n",
	})
	r.RunCommands(t, 1, `meshswarm build -t postgres:17 -f image/17 image
		meshswarm build -t postgres:18 -f image/18 image
		meshswarm build -t shop-web -f image/web image
		meshswarm deploy --wait shop`)
	r.query(t, "shop", "create table orders (n serial, item text); insert into orders (item) values ('tea')")
	for _, step := range []func(*testing.T){r.staging, r.upgrade, r.password} {
		step(t)
	}
	for heading, blocks := range r.unread {
		if left := strings.Join(blocks, ""); left != "" {
			t.Errorf("no test runs this under %q:\n%s", heading, left)
		}
	}
}

// query runs SQL as the application does: from its task, with the password of its secret.
func (r *recipes) query(t *testing.T, stack, sql string) string {
	t.Helper()
	return r.exec(t, stack+"_web", "sh", "-c",
		`PGPASSWORD=$(busybox cat /run/secrets/db_password) psql -h db -U postgres -Atqc "$0" shop`, sql)
}

func (r *recipes) wantOrders(t *testing.T, stack, want string) {
	t.Helper()
	if got := r.query(t, stack, "select string_agg(n || item, ' ' order by n) from orders"); got != want {
		t.Fatalf("%s has the orders %q, want %q", stack, got, want)
	}
}

func (r *recipes) staging(t *testing.T) {
	const heading = "Make a staging stack with production's data"
	out := r.RunCommands(t, 1, "! meshswarm deploy staging")
	if !strings.Contains(out, "give stack staging another domain") || strings.Contains(out, "--web-rm") {
		t.Errorf("with production's domain:\n%s", out)
	}
	// A name below .test needs no public CA.
	r.write(t, map[string]string{"staging.env": strings.Replace(r.block(t, heading, 0), "example.com", "test", 1)})
	r.run(t, heading, 1)
	r.query(t, "staging", "insert into orders (item) values ('test')")
	if key := r.exec(t, "staging_web", "sh", "-c", "echo $PAYMENT_KEY"); key != "test-key" {
		t.Errorf("staging has the key %q", key)
	}
	r.RunCommands(t, 1, `meshswarm service inspect staging_db | grep '"meshswarm.volumes.backup": "false"'`)
	r.query(t, "shop", "insert into orders (item) values ('milk')")
	r.run(t, heading, 2)
	r.wantOrders(t, "staging", "1tea 2milk")
	r.wantOrders(t, "shop", "1tea 2milk")
	r.On(t, 1, "stack", "stop", "--detach", "staging")
}

func (r *recipes) upgrade(t *testing.T) {
	const heading = "Upgrade PostgreSQL to a new major version"
	version := func() string { return r.query(t, "shop", "show server_version_num") }
	before := version()
	r.run(t, heading, 0)
	showing(t, r.Lab)("0/1 (stopped)", "service", "ls", "--filter", "name=shop_web")
	r.write(t, map[string]string{"compose.yaml": edited(t, r.project, r.block(t, heading, 1))})
	r.run(t, heading, 2)
	r.query(t, "shop", "insert into orders (item) values ('jam')")
	r.wantOrders(t, "shop", "1tea 2milk 3jam")
	if after := version(); (after > before) != *newestPostgres {
		t.Errorf("the version was %s, and is %s", before, after)
	}

	if out := r.RunCommands(t, 1, "meshswarm stack rollback shop 1 2>&1"); !strings.Contains(out, "shop_db stays") {
		t.Errorf("the rollback does not say that the database stays:\n%s", out)
	}
	r.wantOrders(t, "shop", "1tea 2milk 3jam")

	if *newestPostgres || !skiptest.Once() { // the way back that the text describes
		r.RunCommands(t, 1, "mv compose.yaml new.yaml")
		r.deploy(t, "--wait shop", r.project)
		r.wantOrders(t, "shop", "1tea 2milk")
		r.RunCommands(t, 1, "mv new.yaml compose.yaml\nmeshswarm deploy --wait shop")
	}
	r.run(t, heading, 3)
}

// edited returns a project with the keys of change in its service db, and with the volumes of change.
func edited(t *testing.T, project, change string) string {
	t.Helper()
	var files [2]map[string]map[string]map[string]any
	for i, text := range []string{project, change} {
		if err := yaml.Unmarshal([]byte(text), &files[i]); err != nil {
			t.Fatal(err)
		}
	}
	maps.Copy(files[0]["services"]["db"], files[1]["services"]["db"])
	files[0]["volumes"] = files[1]["volumes"]
	text, err := yaml.Marshal(files[0])
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (r *recipes) password(t *testing.T) {
	r.run(t, "Change the database password", 0)
	r.wantOrders(t, "shop", "1tea 2milk 3jam")
	r.RunCommands(t, 1, `meshswarm exec shop_web sh -c 'PGPASSWORD=first psql -h db -U postgres -l 2>&1; true' | `+
		`grep 'password authentication failed'`)
	if out := r.RunCommands(t, 1, "meshswarm deploy --dry-run shop"); strings.Contains(out, "to update") {
		t.Errorf("the next deploy is not in step with the rotation:\n%s", out)
	}
	r.RunCommands(t, 1, "meshswarm stack rollback --force shop 1")
	want, err := os.ReadFile(filepath.Join(r.Dir, "password.txt"))
	if got := r.exec(t, "shop_web", "busybox", "cat", "/run/secrets/db_password"); err != nil ||
		got != strings.TrimSpace(string(want)) {
		t.Errorf("a rollback has brought another password back (%v)", err)
	}
	r.wantOrders(t, "shop", "1tea 2milk 3jam")
}
