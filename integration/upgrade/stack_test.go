package upgrade

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// formerProject has what later versions of `deploy` treat differently in a new stack.
const formerProject = `services:
  app:
    image: ` + images.Probe + `
    ports: ["0.0.0.0:8202:8080"] # the last release refuses the label for this address
    container_name: former
    entrypoint: []
    configs: [script]
    volumes: ["./script:/mounted:ro"]
    deploy: {update_config: {monitor: 1ms}}
configs:
  script: {file: ./script}
`

// deployFormer deploys a project with the released program. The function that it returns deploys it again with this
// one, which has to keep its task.
func (u *upgrade) deployFormer(t *testing.T) (again func()) {
	dir := t.TempDir()
	for name, text := range map[string]string{"compose.yaml": formerProject, "script": "#!/bin/sh\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	deploy := func(program string) string {
		out, err := lab.Command(program, nil, "-H", u.Socket(1), "deploy", "--wait", "--resolve-image", "never", "-c",
			filepath.Join(dir, "compose.yaml"), "former")
		if err != nil {
			t.Fatalf("deploy: %v\n%s", err, out)
		}
		return strings.TrimSpace(u.On(t, 1, "stack", "ps", "--quiet", "former"))
	}
	before := deploy(u.released)
	return func() {
		if now := deploy(u.Binary); now != before || now == "" {
			t.Errorf("an unchanged stack has the tasks %q after %q", now, before)
		}
	}
}
