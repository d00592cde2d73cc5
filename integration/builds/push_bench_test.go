package builds

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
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

// BenchmarkEditWithoutSave checks that a node gives an edit's layers to another one without `docker save`, and leaves
// no names in Docker. It needs an idle machine, because a node saves the image if the push is slow. `make bench-builds`
// runs it.
func BenchmarkEditWithoutSave(b *testing.B) {
	lab.AsRoot(b, "start Docker in a machine's network namespace")
	m := lab.NewMachines(b, 2)
	m.Engine = startDockerd(b, m, 1)
	dockerCommand := "docker -H " + m.Engine
	m.Start(1, "--listen-addr", lab.MachineAddr(1), "--advertise-addr", lab.MachineAddr(1))
	m.Engine = ""
	m.Join(2, "worker", lab.MachineAddr(1)+":2377", "--listen-addr", lab.MachineAddr(2),
		"--advertise-addr", lab.MachineAddr(2))

	maker := images.Builder{Dir: "bin/images", Source: ".", Out: b.Output()}
	files, err := maker.File(images.Shell)
	check(b, err)
	files, err = filepath.Abs(files)
	check(b, err)
	shell(b, b.TempDir(), fmt.Sprintf("cp %q base.tar; truncate -s 33M zeros; tar -rf base.tar zeros; "+
		"%s import base.tar %s", files, dockerCommand, editBase))

	dir := b.TempDir()
	for name, content := range pushProject {
		put(b, dir, name, content)
	}
	lab.Eventually(b, patience, "a deploy without a save", func() error { // the first one saves, and so may a slow one
		start := time.Now()
		put(b, dir, "page", rand.Text())
		shell(b, dir, fmt.Sprintf("%s -H %s deploy --build --wait", m.Binary, m.Nodes[0].Host))
		saves := shell(b, dir, fmt.Sprintf("%s events --filter event=save --since %s --until 0s", dockerCommand,
			start.Format(time.RFC3339Nano)))
		if saves != "" {
			return fmt.Errorf("the engine reports %s", saves)
		}
		return nil
	})
	lab.Eventually(b, patience, "no temporary tag or digest", func() error {
		list := shell(b, dir, dockerCommand+" images --digests")
		if strings.Contains(list, "127.0.0.1") || strings.Contains(list, "sha256:") {
			return fmt.Errorf("the engine lists\n%s", list)
		}
		return nil
	})
}
