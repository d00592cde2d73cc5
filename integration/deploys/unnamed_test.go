package deploys

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// mountedProject mounts its checkout over the image's code, with unnamed volumes below. Its hook migrates a file in the
// image's VOLUME.
const mountedProject = `
services:
  web:
    build: ./image
    command: [busybox, sleep, 1d]
    stop_signal: SIGKILL
    volumes: [./src:/app, /app/node_modules, /app/storage, /app/assets]
    pre_start: [{command: [sh, -c, "cat /version >>/db/schema"]}]
    deploy: {update_config: {monitor: 1ms}}
`

const mountedImage = `
FROM ` + images.Postgres + `
USER root
COPY version /version
COPY version /app/node_modules/version
COPY ignore /app/storage/.gitignore
COPY style /app/assets/style
VOLUME /db
`

func TestUnnamedVolumesOfProject(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 1, 1)
	l.LoadArchive(t, lab.EngineHost(t), images.Postgres)

	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("compose.yaml", mountedProject)
	write("src/code", "code")
	write("image/Dockerfile", mountedImage)
	write("image/version", "v1,")
	write("image/ignore", "*")
	write("image/style", "plain,")

	deploy := "deploy --wait -c " + filepath.Join(dir, "compose.yaml")
	const show = "exec shop_web cat /app/storage/upload /app/node_modules/version /app/assets/style /db/schema"
	expect(t, l, "", deploy+" shop", 0)
	l.On(t, 1, "exec", "shop_web", "sh", "-c",
		"printf picture, >/app/storage/upload; >/app/node_modules/cache; >/app/assets/thumbnail")

	expect(t, l, "", "service restart shop_web", 0)
	expect(t, l, "", show, 0, "picture,v1,plain,v1,")
	expect(t, l, "", "stack stop shop", 0)
	expect(t, l, "", "stack start shop", 0)
	expect(t, l, "", show, 0, "picture,v1,plain,v1,")

	write("image/version", "v2,")
	expect(t, l, "", deploy+" shop", 0)
	expect(t, l, "", show, 0, "picture,v2,plain,v1,v2,")

	write("image/style", "fancy,")
	expect(t, l, "", deploy+" shop", 1, "new files in /app/assets", "--renew-anon-volumes")
	expect(t, l, "", show, 0, "picture,v2,plain,v1,v2,")

	lab.ExpectProblem(t, health.CodeFilesLeft, "shop_web") // the old volumes stay
	expect(t, l, "", deploy+" --renew-anon-volumes shop", 0)
	expect(t, l, "", "exec shop_web cat /app/assets/style /db/schema", 0, "fancy,v2,")
}
