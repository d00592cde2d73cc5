package trust

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// deployersProject is an ordinary project, with the files of two stacks that try to get more.
var deployersProject = map[string]string{
	"Dockerfile":    "FROM " + images.Tools + "\nCOPY page /www/index.html\n",
	"page":          "hello\n",
	"conf/app.conf": "from the checkout\n",
	"uploads/first": "seeded\n",
	"password":      "sesame\n",
	"compose.yaml": `
x-task: &task {stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}}
services:
  web:
    <<: *task
    build: .
    command: [busybox, httpd, -f, -p, "8080", -h, /www]
    environment: {VERSION: "${VERSION:-1}"}
    ports: ["8080:8080"]
    x-web: shop.test:8080,http
    volumes: ["./conf:/conf:ro"]
    secrets: [password]
    cap_drop: [ALL]
    cap_add: [CHOWN]
    pre_start: [{command: [busybox, test, -s, /run/secrets/password]}]
  db:
    <<: *task
    image: ` + images.Tools + `
    command: [sh, -c, "echo db is up; exec busybox sleep 1000"]
    volumes: ["scoped:/data", "./uploads:/uploads"]
    x-copies: 1
  tool: {image: ` + images.Tools + `, profiles: [tools], command: [busybox, echo, from a profile], secrets: [password]}
jobs:
  report:
    image: ` + images.Tools + `
    command: [busybox, echo, reported]
    triggers: {schedule: ["0 3 * * *"]}
volumes: {scoped: {}}
secrets: {password: {file: password}}`,
	"eu.yaml": `services: {db: {image: ` + images.Tools + `, scale: 0, volumes: ["data:/data"]}}
volumes: {data: {}}`,
	"adopting.yaml": `services: {web: {image: ` + images.Tools + `, scale: 0}}`,
	"greedy.yaml": `services:
  web:
    build: .
    cap_add:
      - CHOWN
      - SYS_ADMIN
    volumes:
      - /etc:/host
      - eu_data:/eu
    x-web: bank.test:80
  agent: {image: ` + images.Tools + `, network_mode: host}
volumes: {eu_data: {}}`,
}

// TestDeployer: with only its access file, a CI job deploys and operates a project, and gets nothing else.
func TestDeployer(t *testing.T) {
	l, dir := lab.New(t, 2, 1), t.TempDir()
	for name, text := range deployersProject {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	env := []string{"BINARY=" + l.Binary, "SOCKET=" + l.Socket(1), "DOCKER_CONFIG=" + t.TempDir()}
	run := func(script string, want ...string) string {
		t.Helper()
		out, err := lab.Command("sh", env, "-ec", `cd "$0"; admin() { "$BINARY" -H "$SOCKET" "$@"; }
			as() { file=$1; shift; "$BINARY" -H "$file.access" "$@"; }; ci() { as ci "$@"; }
			fails() { if "$@"; then exit 1; fi; }; `+script, dir)
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%s: no %q in\n%s", script, text, out)
			}
		}
		return out
	}
	run(`admin swarm update --web-http-port 8000; admin image share ` + images.Tools + `
		admin deploy -c eu.yaml shop_eu; admin access add --role admin ada
		as ada access add --stack shop --domain shop.test ci; admin access add --role viewer vic`)

	out := run("fails ci deploy --build -c greedy.yaml shop",
		"greedy.yaml:6: service web: cap_add: the capability SYS_ADMIN needs an admin",
		"greedy.yaml:8: service web: volumes: the node's path /etc needs an admin",
		"greedy.yaml:9: service web: volumes: the volume shop_eu_data does not belong to your stacks",
		"greedy.yaml:10: service web: x-web: the domain bank.test is not one of yours",
		"greedy.yaml:11: service agent: network_mode: the node's network host needs an admin")
	if strings.Contains(out, "Building") {
		t.Errorf("a refused deploy builds:\n%s", out)
	}

	run("ci deploy --build --dry-run shop", "create  service  shop_web")
	run("ci deploy --build --wait shop")
	lab.Eventually(t, time.Minute, "the page", func() error {
		if page, err := lab.Fetch("http://"+lab.Addr(2)+":8080", 10*time.Second); !strings.Contains(page, "hello") {
			return fmt.Errorf("%q: %w", page, lab.ErrOr(err))
		}
		return nil
	})
	run("ci exec shop_web busybox cat /conf/app.conf /run/secrets/password", "from the checkout", "sesame")
	run("ci exec shop_db sh -c 'busybox cat /uploads/first; echo kept >/data/file'", "seeded")
	run("ci run shop_web busybox echo once; ci service run shop_report; ci logs shop_db",
		"once", "reported", "db is up")
	run("ci run shop_tool", "from a profile")
	run("VERSION=2 ci deploy --wait shop; ci stack rollback shop; ci exec shop_web sh -c 'echo v$VERSION'", "v1")
	run("ci stack stop shop; ci logs shop --grep 'is up'; ci web logs; ci stack start shop", "db is up")
	run("ci service scale -d shop_web=2; ci service restart -d shop_web")
	out = run(`ci status; ci stack ls; ci stack ps shop; ci stack history shop; ci volume ls; ci web ls; ci network ls
		ci service ls; ci node ls`, "shop_web.1", "shop_scoped", "shop.test", " ci ")
	if strings.Contains(out, "shop_eu") {
		t.Errorf("the deployer sees another stack:\n%s", out)
	}
	run("fails ci service ps shop_eu_db; fails ci deploy shop_eu; fails ci join-token manager",
		"no such service", "ci may only deploy and operate shop, and stack shop_eu is for admins",
		"ask an admin to run `meshswarm join-token`")
	run("fails as vic stack rm shop; fails as vic stack rollback shop; as vic stack history shop", " ci ",
		"vic is a viewer, and this is for admins: ask an admin to run `meshswarm stack rm`",
		"`meshswarm stack rollback`")
	run(`ci network create --label com.docker.stack.namespace=shop shop_us_default
		fails admin deploy -c adopting.yaml shop_us`, "network shop_us_default belongs to stack shop")

	run("ci stack rm shop; ci deploy --wait shop; ci exec shop_db busybox cat /data/file", "kept")
	run("admin access log; admin access ls; admin access rm ada", "stack rollback", "CREATED BY",
		"ada has added ci (deployer), whose access continues")
}
