package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
)

// projectService is a service for the node NODE. It has a volume in a large directory that is sent, and a
// writable file.
const projectService = `
  NODE:
    image: ` + images.Tools + `
    user: "1000:1000"
    stop_signal: SIGKILL
    command: [sleep, infinity]
    deploy: {placement: {constraints: [node.hostname==NODE]}, update_config: {monitor: 1ms}}
    volumes:
      - {type: bind, source: ./conf, target: /www, x-mount: send}
      - {type: bind, source: ./NODE, target: /www/data, x-mount: volume}
      - {type: bind, source: ./NODE.log, target: /log, x-mount: copy}
`

// checkProjectPaths deploys a project's files and directories to each engine, and changes and rolls back a file.
func checkProjectPaths(t *testing.T, l *lab.Lab, nodes ...string) {
	dir, stack, text := t.TempDir(), fmt.Sprint("paths", os.Getpid()), "services:"
	write := func(name, content string) {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, node := range nodes {
		text += strings.ReplaceAll(projectService, "NODE", node)
		write(node+".log", "sent\n")
	}
	write("compose.yaml", text)
	write("conf/empty", "")
	write("conf/bin/large", strings.Repeat(".", 1<<20))
	write("conf/bin/.env", "SECRET=key")
	const script = `#!/bin/sh
cd /www; . bin/.env; echo %d | busybox tee -a /log >>data/log; busybox touch x 2>/dev/null
echo * $SECRET $(busybox cat data/log /log)`
	check := func(want string) {
		t.Helper()
		for _, node := range nodes {
			out := strings.TrimSpace(l.On(t, 1, "service", "exec", stack+"_"+node, "/www/bin/run"))
			if out != "bin data empty key "+want+" sent "+want {
				t.Errorf("on %s: %q, want the files and %q", node, out, want)
			}
		}
	}
	for i, want := range []string{"0", "0 1"} {
		write("conf/bin/run", fmt.Sprintf(script, i))
		l.On(t, 1, "deploy", "--wait", "--compose-file", filepath.Join(dir, "compose.yaml"), stack)
		check(want)
	}
	l.On(t, 1, "stack", "rollback", stack)
	check("0 1 0")
	l.On(t, 1, "stack", "rm", "--detach=false", stack)
	for _, node := range nodes {
		for _, volume := range []string{stack + "_" + node, stack + "_" + node + "-log"} {
			lab.Eventually(t, time.Minute, "the removal of "+volume, func() error {
				_, err := lab.Command(l.Binary, nil, "-H", l.Socket(1), "volume", "rm", "--force", volume)
				return err
			})
		}
	}
}
