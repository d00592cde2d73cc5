package released

import (
	"errors"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

// restore fills a data directory from the newest state backup in the store that the external file conf describes.
func restore(t *testing.T, external releaseddatatest.External, conf, dir string) {
	t.Helper()
	out, err := lab.Command(lab.Binary(t), nil, "restore", "--outside", external.Path(conf),
		"--passphrase-file", external.Path("backup.key"), "--data-dir", dir)
	if err != nil {
		t.Fatalf("restore from %s: %v\n%s", conf, err, out)
	}
}

// replaceMachine empties the directory of the node lost, and starts a new node at its address from the state backup.
// It restores no volume, and loads no image.
func replaceMachine(
	t *testing.T, f *releaseddatatest.DataDir, external releaseddatatest.External, conf, lost, addr string,
) *node {
	t.Helper()
	if err := errors.Join(os.RemoveAll(f.Dir), os.Mkdir(f.Dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	restore(t, external, conf, f.Dir)
	n := up(t, f, "--runtime", "builtin", "--hostname", "restored", "--listen-addr", addr+":12377",
		"--data-path-port", "14789", "--publish-addr", addr)
	n.await(t, lost+" Down", "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	n.do(t, "node", "rm", "--force", lost)

	// It does not take over, so it only reads the bucket.
	lab.ExpectProblem(t, health.CodeTakeOver)
	lab.ExpectProblem(t, health.CodeBackup)
	lab.ExpectProblem(t, health.CodeVolumeCopy)
	return n
}
