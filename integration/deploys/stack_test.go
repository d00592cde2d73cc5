package deploys

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

const deploy = "deploy --resolve-image never --compose-file - "

// testRoutesMove: a route goes to a new service, comes back, and survives a rename and its rollback.
func testRoutesMove(t *testing.T, l *lab.Lab) {
	file := func(owner string, others ...string) string {
		text := "services:\n"
		for _, name := range append(others, owner) {
			text += fmt.Sprintf(`  %s:
    image: %s
    environment: {START_DELAY: 4s}
    healthcheck: {disable: true}
    stop_grace_period: 3s
    deploy: {update_config: {monitor: 100ms}}
`, name, images.Web)
		}
		return text + "    x-web: moves.test:8080\n"
	}
	expect(t, l, file("blue"), deploy+"--detach moves", 0)
	underLoad(t, l, "moves.test", func() {
		expect(t, l, file("green", "blue"), deploy+"moves", 0, "Creating service moves_green", "Moving site moves.test")
		expect(t, l, "", "web ls", 0, "moves.test", "moves_green")
		expect(t, l, file("blue", "green"), deploy+"--dry-run moves", 0, "from moves_green to moves_blue")
		expect(t, l, file("blue", "green"), deploy+"moves", 0, "Moving site moves.test")
		out := expect(t, l, file("red"), deploy+"--prune --wait moves", 0, "Creating service moves_red", "Moving site",
			"Removing service moves_blue")
		if strings.Index(out, "Removing service moves_green") < strings.Index(out, "Moving site") {
			t.Errorf("moves_green has to be pruned after the deploy has succeeded:\n%s", out)
		}
		expect(t, l, "", "stack rollback --quiet moves 1", 0, "Creating service moves_blue", "Moving site",
			"Removing service moves_red")
	})
	expect(t, l, file("blue"), deploy+"--dry-run moves", 0, "Stack moves: 2 to keep.")
}

// shop is a stack in a version. Its hook writes that to a volume, or fails.
func shop(version, hook, site string) string {
	return fmt.Sprintf(`
x-app: &app
  image: %s
  command: busybox httpd -f -p 8080
  stop_signal: SIGKILL
  environment: {VERSION: "%[2]s"}
services:
  web:
    <<: *app
    configs: [{source: settings, target: /settings}]
    secrets: [key]
    volumes: [data:/data]
    x-copies: {every: 1h}
    x-web: %[4]q
    pre_start: [{command: [sh, -c, "%[3]s; echo %[2]s >>/data/migrations"]}]
    deploy: {update_config: {monitor: 100ms}}
  a-worker: {<<: *app, deploy: {update_config: {monitor: 100ms}}}
jobs:
  cleanup: {<<: *app, triggers: {manual: true}}
configs: {settings: {content: "settings %[2]s;"}}
secrets: {key: {environment: HOME}, users: {external: true}}
volumes: {data: }
`, images.Postgres, version, hook, site)
}

func testHooksAndHistory(t *testing.T, l *lab.Lab) {
	const open, protected = "shop.test:8080", "shop.test:8080,auth=users"
	versions := func(want string) {
		t.Helper()
		expect(t, l, "", "service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Env}} s_a-worker s_cleanup", 0,
			"VERSION="+want, "VERSION="+want)
	}
	expect(t, l, "ada:$2y$05$"+strings.Repeat("a", 53), "secret create users -", 0)
	expect(t, l, shop("1", "true", open), deploy+"--quiet --wait s", 0, "Creating service s_web", "service s_a-worker")
	lab.Eventually(t, time.Minute, "the first snapshot", func() error {
		if out, code := try(t, l, "", "volume", "snapshots", "--quiet", "s_data"); code != 0 || out == "" {
			return lab.ErrOr(nil)
		}
		return nil
	})

	broken := shop("2", "echo no such column; exit 7", open)
	expect(t, l, broken, deploy+"--dry-run s", 0, "update  service  s_web", "stop-first, because it writes to /data",
		"then, if the pre_start hooks succeed:", "update  service  s_a-worker")
	expect(t, l, broken, deploy+"s", 1, "non-zero exit (7)", "| no such column", "update service s_a-worker")
	versions("1")

	expect(t, l, shop("3", "true", protected), deploy+"--quiet --wait s", 0)
	versions("3")
	expect(t, l, "", "service restart --detach s_a-worker", 0)
	expect(t, l, "rotated", "secret rotate s_key -", 0)
	expect(t, l, "", "stack history s", 0, "\n3 ", "succeeded", "\n2 ", "failed", "pre_start", "\n1 ", "succeeded")
	expect(t, l, "", "stack rollback s 2", 1, "its hooks may not have run")
	expect(t, l, "", "stack rollback --dry-run s", 0, "to deploy 1", "keeps secret s_key", "shop.test keeps auth",
		"update  service  s_web", "was taken before the pre_start hooks of s_web", "Nothing was changed")
	versions("3")

	expect(t, l, "", "stack rollback --quiet s", 0)
	versions("1")
	// The rotation has run the hook of 3 again; the rollback has run none.
	expect(t, l, "", "exec s_web cat /settings /run/secrets/key /data/migrations", 0, "settings 1;rotated1\n3\n3\n")
	if out := expect(t, l, "", "exec s_web cat /data/migrations", 0); strings.Count(out, "1") != 1 {
		t.Errorf("the hooks have written %q", out)
	}
	expect(t, l, "", "stack rollback s", 1, "there is no earlier successful deploy")

	version := regexp.MustCompile(`s_settings-\w+`).FindString(
		l.On(t, 1, "service", "inspect", "--format", "{{json .PreviousSpec}}", "s_web"))
	expect(t, l, "", "config rm "+version, 0)
	expect(t, l, "", "stack history s", 0, "rollback to 1", "\n3 ", "config "+version+" is gone")
	expect(t, l, "", "stack rollback s 3", 1, "needs what has been removed: config "+version)
	expect(t, l, shop("4", "true", open), deploy+"--quiet s", 1, "shop.test would lose auth", "nothing was changed")
	expect(t, l, shop("4", "true", open+",public"), deploy+"--quiet s", 0)
	expect(t, l, "again", "config rotate --detach s_settings -", 0)
	expect(t, l, "", "stack rm s", 0)
	expect(t, l, "", "stack history s", 1, "nothing found in stack")
}

// testREADME deploys the README's Compose file as it is written, and without what tells when the database is ready.
func testREADME(t *testing.T, l *lab.Lab) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	file := regexp.MustCompile(`(?m)^    services:\n(    .*\n)+`).FindString(string(readme))
	careless := regexp.MustCompile(`(?m)^ *(depends_on|healthcheck|x-web):.*\n`).ReplaceAllString(file, "")
	if strings.Count(file, "\n")-strings.Count(careless, "\n") != 3 {
		t.Fatalf("the README's file is not as this test knows it:\n%s", file)
	}
	expect(t, l, "", "build --quiet --tag shop:2 integration/deploys/testdata/shop", 0)
	expect(t, l, "", "build --quiet --tag postgres:17 integration/deploys/testdata/postgres", 0)
	expect(t, l, "hunter2", "secret create db_password -", 0)
	expect(t, l, file, deploy+"shop", 0, "Creating service shop_db", "shop_web is at https://shop.example.org")
	lab.ExpectProblem(t, health.CodeCertificate, "shop.example.org") // the lab reaches no CA
	expect(t, l, "", "service run shop_cleanup", 0, "DELETE 0")
	expect(t, l, careless, deploy+"careless", 0, "Creating service careless_db", "Creating service careless_web")
	expect(t, l, "", "service run careless_cleanup", 0, "DELETE 0")

	expect(t, l, "", "scale --detach careless_web=0", 0)
	expect(t, l, "", "run careless_web ./manage.py clearsessions", 0, "DELETE 0")
	expect(t, l, "echo $A $POSTGRES_PASSWORD; exit 9", "run --rm -e A=a shop_web sh", 9, "a hunter2\n")
	expect(t, l, "", "run --tty shop_web busybox tty", 0, "/dev/")
	expect(t, l, "", "run shop_web nothing", 127, "executable file not found")
	lab.Eventually(t, time.Minute, "the removal of the commands' tasks", func() error {
		if out, code := try(t, l, "", "service", "ps", "shop_web"); code != 0 || strings.Contains(out, "shop_web.run") {
			return errors.New(out)
		}
		return nil
	})
	testCopy(t, l, "shop_db")
}

// testCopy copies a directory to a task and back. It is larger than other requests may be.
func testCopy(t *testing.T, l *lab.Lab, service string) {
	dir, content := t.TempDir(), strings.Repeat("0123456789", 1<<20)
	if err := os.WriteFile(filepath.Join(dir, "dump"), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "cp", dir, service+":/tmp/files")
	expect(t, l, "", "exec "+service+" busybox wc -c /tmp/files/dump", 0, fmt.Sprint(len(content)))
	l.On(t, 1, "cp", service+":/tmp/files", filepath.Join(dir, "back"))
	if got, err := os.ReadFile(filepath.Join(dir, "back", "dump")); err != nil || string(got) != content {
		t.Errorf("%d bytes came back: %v", len(got), err)
	}
	expect(t, l, "", "cp "+service+":/nothing .", 1, service+".1 has no /nothing")
}
