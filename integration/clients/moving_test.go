package clients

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

// oldHost precedes each script. The node gets the test's directories, and `docker compose down` removes what
// composeUp has started.
const oldHost = `cd "$DIR"
meshswarm() {
	case $1 in
	up) "$PROGRAM" "$@" --data-dir "$DIR/d" --socket "$DIR/s" --advertise-addr 127.0.0.1 ;;
	doctor) "$PROGRAM" "$@" --data-dir "$DIR/d" || true ;;
	*) "$PROGRAM" "$@" ;;
	esac
}
docker() {
	case $* in
	"compose down") command docker rm -f crm-app-1 && command docker network rm crm_default ;;
	*) command docker "$@" ;;
	esac
}
`

// composeUp stands in for Compose, with its names and labels.
const composeUp = `project=com.docker.compose.project=crm
mkdir -p data/pg
docker network create proxy
docker network create --label $project --label com.docker.compose.network=default crm_default
docker volume create --label $project --label com.docker.compose.volume=uploads crm_uploads
docker run -d --name crm-app-1 --label $project --label com.docker.compose.container-number=1 --network proxy \
	-v crm_uploads:/uploads -v "$PWD/data/pg:/pg" busybox sleep 3600
docker exec crm-app-1 sh -c 'echo invoice >/uploads/f; echo rows >/pg/f; chown 70:70 /pg/f'
`

const composeFile = `services:
  app:
    image: busybox
    command: sleep 3600
    stop_signal: SIGKILL
    volumes: ["uploads:/uploads", "./data/pg:/pg"]
    networks: [default, proxy]
volumes: {uploads: {}}
networks: {proxy: {external: true}}
`

// swarmUp replaces what the engine's swarm had. The values end in ways that a careless copy would change.
const swarmUp = `docker swarm leave --force
docker swarm init --listen-addr 127.0.0.1:2377 --advertise-addr 127.0.0.1
docker node update --label-add 'disk=fast ssd' "$(docker node ls -q)"
printf 'two\nlines\0\377\n\n' | tee want | docker secret create password -
printf 'for {{.Service.Name}}' | docker config create --template-driver golang motd -
printf plain | docker config create plain -
printf own >token
docker network create --driver overlay backend
docker service create --detach --no-resolve-image --name by-hand --replicas 0 busybox true
docker stack deploy --resolve-image never -c stack.yaml shop
`

// stackFile has the database in the host's network, because tasks in Docker's overlays need kernel modules and
// iptables. The other service makes both swarms create a network with the same name.
const stackFile = `version: "3.8"
services:
  db:
    image: busybox
    command: sh -c 'echo started >>/db/f; exec sleep 3600'
    stop_signal: SIGKILL
    volumes: ["db:/db"]
    secrets: [password, token]
    configs: [motd]
    networks: [host]
    deploy: {placement: {constraints: ["node.labels.disk == fast ssd"]}}
  idle: {image: busybox, networks: [default, backend], deploy: {replicas: 0}}
volumes: {db: {}}
secrets: {password: {external: true}, token: {file: token}}
configs: {motd: {external: true}}
networks: {host: {external: true}, backend: {external: true}}
`

// mover is a reader of docs/reference/migration.md, on a machine with Compose and Docker's swarm.
type mover struct {
	env []string
	// pid is a process in the machine's network namespace.
	pid int
	// unread has the page's code blocks by their headings.
	unread map[string][]string
}

// checkMoving runs every code block of docs/reference/migration.md. The old host has the engine whose process is pid,
// and l is the other machine.
func checkMoving(t *testing.T, l *lab.Lab, engine string, pid int) {
	node := lab.NewSoleNode(t, l)
	m := mover{pid: pid, unread: lab.Documented(t, "reference/migration"), env: []string{
		"PROGRAM=" + l.Binary, "DIR=" + node.Dir, "DOCKER_HOST=" + engine, "MESHSWARM_HOST=" + node.Host,
	}}
	for name, text := range map[string]string{"compose.yaml": composeFile, "stack.yaml": stackFile} {
		if err := os.WriteFile(filepath.Join(node.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, engine), images.Shell); err != nil {
		t.Fatal(err)
	}
	m.run(t, "docker tag "+images.Shell+" busybox")
	m.run(t, composeUp+swarmUp)
	const flags, compose = "--listen-addr 0.0.0.0:2387 --data-path-port 4790", "Compose runs these projects here: crm."
	m.run(t, "meshswarm doctor", "Docker's swarm has TCP 2377", flags, "docker swarm leave", compose)
	m.run(t, "! meshswarm up --detach", "TCP 2377 is in use by Docker's swarm", flags, "docker swarm leave")
	m.run(t, m.block(t, "Start meshswarm next to Docker Swarm"), "member of Docker's swarm", compose)

	m.fromCompose(t, l)
	m.fromSwarm(t)
	for heading := range m.unread {
		t.Errorf("no test runs the commands under %q", heading)
	}
}

func (m mover) fromCompose(t *testing.T, other *lab.Lab) {
	m.run(t, "! meshswarm deploy --dry-run trial", `network "proxy"`)
	m.run(t, "docker network disconnect proxy crm-app-1\n"+m.block(t, "Replace an external network"))
	m.run(t, m.block(t, "On the same machine"))
	m.await(t, "meshswarm exec crm_app cat /uploads/f /pg/f", "invoice\nrows\n")

	// The other machine's engine is shared with other tests.
	prefix := fmt.Sprintf("moved%d_", os.Getpid())
	t.Cleanup(func() { other.OnEngine(t, "volume", "rm", "--force", prefix+"uploads", prefix+"data-pg") })
	there := "export MESHSWARM_HOST=" + other.Socket(1) + "\n"
	imports := m.block(t, "To another machine, or to the built-in engine")
	m.run(t, there+strings.ReplaceAll(imports, "node2 crm_", "node1 "+prefix))
	m.run(t, there+"meshswarm volume export "+prefix+"uploads | tar -xO", "invoice")
	m.run(t, there+"meshswarm volume export "+prefix+"data-pg | tar -tv --numeric-owner", "70/70")
}

func (m mover) fromSwarm(t *testing.T) {
	m.run(t, m.block(t, "Copy secrets"))
	m.run(t, m.block(t, "Copy configs and node labels"))
	if out := m.run(t, m.block(t, "Move standalone services"), "by-hand"); strings.Contains(out, "shop_db") {
		t.Errorf("a stack's service is listed:\n%s", out)
	}
	m.await(t, "docker exec $(docker ps -q --filter name=shop_db) cat /db/f", "started\n")
	m.run(t, "meshswarm network create backend\n"+m.block(t, "Switch each stack over"))
	m.run(t, m.block(t, "Leave Docker's swarm"))
	m.await(t, "meshswarm exec shop_db cat /db/f /motd /run/secrets/token", "started\nstarted\nfor shop_dbown")
	m.run(t, "meshswarm exec shop_db cat /run/secrets/password | cmp - want")
}

func (m mover) block(t *testing.T, heading string) string {
	t.Helper()
	blocks := m.unread[heading]
	if len(blocks) == 0 {
		t.Fatalf("docs/reference/migration.md has no commands under %q", heading)
	}
	delete(m.unread, heading)
	return strings.Join(blocks, "")
}

func (m mover) try(script string) (string, error) {
	return lab.Command("nsenter", m.env, "--net", "--target", fmt.Sprint(m.pid),
		"bash", "-e", "-o", "pipefail", "-c", oldHost+script)
}

// run runs a script, which must succeed and print each of want.
func (m mover) run(t *testing.T, script string, want ...string) string {
	t.Helper()
	out, err := m.try(script)
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("%s\nThe output lacks %q:\n%s", script, text, out)
		}
	}
	return out
}

// await repeats a script until its output is want.
func (m mover) await(t *testing.T, script, want string) {
	t.Helper()
	lab.Eventually(t, time.Minute, script, func() error {
		if out, err := m.try(script); err != nil || out != want {
			return fmt.Errorf("%q, want %q: %w", out, want, lab.ErrOr(err))
		}
		return nil
	})
}
