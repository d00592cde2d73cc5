package builds

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// pushProject runs only on the worker. Its image is large enough for a push, and has a layer above the changed one.
var pushProject = map[string]string{
	"Dockerfile": "FROM " + editBase + "\nCOPY page /\nCOPY assets /\n" +
		`CMD ["sh", "-c", "trap exit TERM; sleep 1000 & wait"]`,
	"assets": "unchanged",
	"compose.yaml": `name: shop
services:
  web:
    build: .
    deploy: {placement: {constraints: [node.role == worker]}, update_config: {monitor: 1ms}}
`,
}

// After an edit, a node gives the new layers to another one without `docker save`, and leaves no names in Docker.
func TestEditWithoutSave(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "start Docker in a machine's network namespace")
	m := lab.NewMachines(t, 2)
	m.Engine = startDockerd(t, m, 1)
	dockerCommand := "docker -H " + m.Engine
	m.Start(1, "--listen-addr", lab.MachineAddr(1), "--advertise-addr", lab.MachineAddr(1))
	m.Engine = ""
	m.Join(2, "worker", lab.MachineAddr(1)+":2377", "--listen-addr", lab.MachineAddr(2),
		"--advertise-addr", lab.MachineAddr(2))

	maker := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	files, err := maker.File(images.Shell)
	check(t, err)
	files, err = filepath.Abs(files)
	check(t, err)
	shell(t, t.TempDir(), fmt.Sprintf("cp %q base.tar; truncate -s 33M zeros; tar -rf base.tar zeros; "+
		"%s import base.tar %s", files, dockerCommand, editBase))

	dir := t.TempDir()
	for name, content := range pushProject {
		put(t, dir, name, content)
	}
	lab.Eventually(t, patience, "a deploy without a save", func() error { // the first one saves, and so may a slow one
		start := time.Now()
		put(t, dir, "page", rand.Text())
		shell(t, dir, fmt.Sprintf("%s -H %s deploy --build --wait", m.Binary, m.Nodes[0].Host))
		saves := shell(t, dir, fmt.Sprintf("%s events --filter event=save --since %s --until %s", dockerCommand,
			start.Format(time.RFC3339Nano), time.Now().Format(time.RFC3339Nano)))
		if saves != "" {
			return fmt.Errorf("the engine reports %s", saves)
		}
		return nil
	})
	lab.Eventually(t, patience, "no temporary tag or digest", func() error {
		list := shell(t, dir, dockerCommand+" images --digests")
		if strings.Contains(list, "127.0.0.1") || strings.Contains(list, "sha256:") {
			return fmt.Errorf("the engine lists\n%s", list)
		}
		return nil
	})
}
