package deploys

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// testEditOnNode: a deploy on a node restarts a service whose writable file has been replaced, and keeps its data.
func testEditOnNode(t *testing.T, l *lab.Lab) {
	dir := t.TempDir()
	writeFile(t, dir, "app.conf", "first\n")
	writeFile(t, dir, "app.db", "")
	file := writeFile(t, dir, "compose.yaml", fmt.Sprintf(`
services:
  app:
    image: %s
    command: busybox sh -c "busybox cat /app.conf >>/app.db; exec busybox sleep 5000"
    stop_signal: SIGKILL
    volumes: [./app.conf:/app.conf, ./app.db:/app.db]
    deploy: {update_config: {monitor: 100ms}}
`, images.Postgres))
	line := "deploy --resolve-image never --wait --compose-file " + file + " edited"
	expect(t, l, "", line, 0)
	shows(t, l, "exec edited_app busybox cat /app.db", "first\n")
	if out := expect(t, l, "", line, 0); strings.Contains(out, "Updating") {
		t.Errorf("a deploy without an edit:\n%s", out)
	}
	if err := os.Rename(writeFile(t, dir, "new", "second\n"), filepath.Join(dir, "app.conf")); err != nil {
		t.Fatal(err)
	}
	expect(t, l, "", line, 0, "Updating service edited_app")
	shows(t, l, "exec edited_app busybox cat /app.db", "first\nsecond\n")
}
