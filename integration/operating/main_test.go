package operating

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

func TestMain(m *testing.M) { lab.Main(m) }

// patience limits each wait. It is long, because other labs share the processors.
const patience = 3 * time.Minute

// swarm has a manager, and a worker that runs the tasks.
type swarm struct{ *lab.Lab }

func newSwarm(t *testing.T) swarm {
	t.Helper()
	builder := images.Builder{Dir: "bin/images", Out: t.Output()}
	if _, err := builder.File(images.Mail); err != nil {
		skiptest.Lacks(t, "%v", err)
	}

	s := swarm{lab.New(t, 2, 1)}
	s.On(t, 1, "node", "update", "--availability", "pause", "node1")
	check(t, builder.Ensure(t.Context(), lab.Connect(t, s.Socket(2)), images.Mail))
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// try runs a command on the manager.
func (s swarm) try(args ...string) (string, error) {
	return s.Run(append([]string{"-H", s.Socket(1)}, args...)...)
}

// deploy deploys the stack shop. IMAGE in the project stands for images.Mail.
func (s swarm) deploy(t *testing.T, project string) (string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "compose.yaml")
	check(t, os.WriteFile(file, []byte(strings.ReplaceAll(project, "IMAGE", images.Mail)), 0o644))
	return s.try("deploy", "--resolve-image", "never", "--compose-file", file, "shop")
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q is missing in:\n%s", part, got)
		}
	}
}

// database is a service with PostgreSQL, as the official image lays it out. OPTIONS stands for those of the server.
const database = `
  db:
    image: IMAGE
    environment: {PGDATA: /var/lib/postgresql/data/pg, PGHOST: /tmp, PASSWORD: hunter2}
    volumes: ["pgdata:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready, -U, postgres], interval: 1s}
    stop_signal: SIGINT
    command:
      - sh
      - -ec
      - |
        chown postgres /var/lib/postgresql/data
        [ -d $$PGDATA ] || setpriv --reuid postgres initdb --no-sync -A trust
        echo "unix_socket_directories = '/tmp'" >>$$PGDATA/postgresql.conf
        exec setpriv --reuid postgres postgres -h 0.0.0.0 OPTIONS`
