package laptop

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// testPreviewEgress uses the recipe's access file. All hosts have public addresses and an sshd, and only the runner is
// no node of the swarm.
func testPreviewEgress(t *testing.T, laptop, node, runner *lab.Host, deploy func() (string, error)) {
	skiptest.NotInCI(t)
	shell, err := (&images.Builder{Dir: "bin/images"}).File(images.Shell)
	if err != nil {
		skiptest.Lacks(t, "%v", err)
	}
	if out, err := lab.Command("cp", nil, shell, filepath.Join(runner.Home, "preview/shell.tar")); err != nil {
		t.Fatal(err, out)
	}
	const start = "FROM scratch\nADD shell.tar /\n"
	write(t, runner, "preview/Dockerfile", start+"ADD http://"+node.Addr+":8000/ /page\n")
	out, _ := deploy()
	wantText(t, out, "this stack's builds reach only public addresses")

	try := fmt.Sprintf(`for at in %s %s; do echo | nc $at 22 | grep -q SSH && echo reached $at; done; `+
		"echo tried", node.Addr, runner.Addr)
	write(t, runner, "preview/Dockerfile", start+"RUN ("+try+") >/built\n")
	write(t, runner, "preview/compose.yaml", fmt.Sprintf(`services:
  job:
    build: .
    command: [sleep, "1000"]
    stop_grace_period: 0s
    x-egress: [%s, %s]
`, node.Addr, runner.Addr))
	if out, err := deploy(); err != nil {
		t.Fatal(err, out)
	}
	const asDeployer = "meshswarm --host previews.access "
	out = laptop.Must(t, asDeployer+"run preview-7_job sh -c 'cat /built; "+try+"'")
	if strings.Count(out, "reached "+runner.Addr+"\ntried") != 2 || strings.Contains(out, "reached "+node.Addr) {
		t.Errorf("a step of the build and a task should each reach only %s:\n%s", runner.Addr, out)
	}
	out = laptop.Must(t, asDeployer+"service explain preview-7_job")
	wantText(t, out, "confined this stack", node.Addr+":22")
	if strings.Contains(out, "Add those") {
		t.Errorf("no entry can allow a node:\n%s", out)
	}
}
