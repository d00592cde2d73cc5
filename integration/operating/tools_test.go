package operating

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

var shopProject = `
services:
  web:
    image: IMAGE
    command: [httpd, -f, -p, "127.0.0.1:8081", -h, /etc]
    init: true
    environment: {PASSWORD: hunter2}
    x-egress: []
  api:
    image: IMAGE
    command: [sh, -c, "echo hello from api >/tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
    init: true` + strings.Replace(database, "OPTIONS", "", 1) + `
    x-copies: 1
volumes:
  pgdata:
`

func TestTools(t *testing.T) {
	s := newSwarm(t)
	if out, err := s.deploy(t, shopProject); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	t.Run("beside a task", s.besideATask)
	t.Run("one table", s.oneTable)
}

func (s swarm) besideATask(t *testing.T) {
	recipe := lab.Documented(t, "troubleshooting")["Services cannot reach each other"][0]
	wantText(t, s.RunCommands(t, 1, strings.ReplaceAll(recipe, "busybox", images.Mail)),
		"127.0.0.1:8081", "hello from api")

	tool := func(script string) (string, error) {
		return s.try("exec", "--image", images.Mail, "shop_web", "sh", "-c", script)
	}
	out, err := tool(`echo "password: $PASSWORD."; exit 7`)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 7 {
		t.Errorf("the exit code is lost: %v", err)
	}
	wantText(t, out, "password: .")

	out, err = tool(`(while sleep 1; do wget -qO /dev/null http://api:8080/; done) & tcpdump -nc 1 -i any port 8080`)
	check(t, err)
	wantText(t, out, "1 packet captured")

	// The task's list refuses everything, so no packet leaves for this address of the documentation.
	out, _ = tool("wget -qO- http://192.0.2.1:81/")
	wantText(t, out, "refused", "192.0.2.1:81")

	lab.Eventually(t, patience, "the tools' tasks are gone", func() error {
		if tasks := s.On(t, 1, "service", "ps", "--format", "{{.Name}}", "shop_web"); strings.Contains(tasks, ".run") {
			return errors.New(tasks)
		}
		return nil
	})
}

func (s swarm) oneTable(t *testing.T) {
	sql := func(database, statement string) string {
		return s.On(t, 1, "exec", "shop_db", "psql", "-U", "postgres", "-At", "-c", statement, database)
	}
	sql("postgres", "create database shop")
	sql("shop", "create table orders as select generate_series(1, 42) n; create table visits (n int)")
	s.On(t, 1, "node", "update", "--availability", "active", "node1")
	var snapshot string
	lab.Eventually(t, patience, "a snapshot", func() (err error) {
		snapshot, err = s.try("volume", "snapshot", "shop_pgdata")
		return err
	})
	words := strings.Fields(snapshot)
	sql("shop", "drop table orders; insert into visits values (1)")

	out, _ := s.try("run", "-v", "shop_befor:/data", "shop_db", "true")
	wantText(t, out, "there is no volume shop_befor")

	recipe := lab.Documented(t, "guides/backups")["Restore one table"][0]
	s.RunCommands(t, 1, strings.Replace(recipe, "--time 10m", "--snapshot "+words[len(words)-1], 1))
	wantText(t, sql("shop", "select (select count(*) from orders), (select count(*) from visits)"), "42|1")
}
