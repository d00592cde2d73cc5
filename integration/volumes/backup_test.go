package volumes

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

// TestBackupOlderThanFailover: the managers are restored to a state whose holder has been replaced since. The service
// does not start on that node's stale volume, and nothing is deleted. A task that has ended since is replaced.
//
//test:tags own-engine
func TestBackupOlderThanFailover(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOn(t, "", 3, 1)
	l.DetectFailures(t)
	l.LoadArchive(t, lab.EngineHost(t), images.Tools)
	if err := os.WriteFile(filepath.Join(l.Dir, "backup.key"), []byte("correct horse battery"), 0o600); err != nil {
		t.Fatal(err)
	}
	shows := showing(t, l)
	l.On(t, 1, "volume", "create", "--node", "node2", "data")
	shows("node2", "volume", "ls")
	l.On(t, 1, "node", "update", "--availability", "pause", "node3")
	l.On(t, 1, "service", "create", "--name", "db", "--mount", "source=data,target=/data", "--stop-grace-period", "0s",
		"--update-monitor", "1ms", "--constraint", "node.role==worker", "--label", state.LabelVolumeCopies+"=1",
		"--label", state.LabelVolumeEvery+"=1s", "--label", state.LabelVolumePause+"=1m", images.Tools, "sleep", "1d")
	l.On(t, 1, "node", "update", "--availability", "active", "node3")
	shows(" old)", "volume", "ls")
	l.On(t, 1, "service", "create", "--name", "web", "--constraint", "node.hostname==node3", "--update-monitor", "1ms",
		"--stop-grace-period", "0s", "--restart-delay", "0s", images.Tools, "sleep", "1d")
	l.RunDocumented(t, 1, "Back up the state to a file", 0)
	l.On(t, 1, "service", "update", "--force", "web") // the backup has the old task as running

	l.Control(t, "kill", "node2")
	shows("data is on node3, and continues from a copy", "volume", "restore", "data")
	shows("newer", "service", "exec", "db", "sh", "-c", "echo newer >/data/notes; cat /data/notes")
	shows("newer", "volume", "export", "data", "--snapshot", "newest", "--quiet")

	l.Control(t, "kill", "node1")
	if err := os.RemoveAll(l.Data(1)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		lab.CheckStatus(t)
		l.On(t, 1, "down")
	})
	l.RunDocumented(t, 1, "Restore after all managers are lost", 0)
	shows("`meshswarm volume create --node node3 data` continues with that", "status")
	if out, _ := l.Run("-H", l.Socket(1), "status"); strings.Contains(out, "volume rm") {
		t.Errorf("status advises to remove a volume:\n%s", out)
	}
	shows("alive", "service", "exec", "web", "sh", "-c", "echo alive")
	l.Control(t, "start", "node2")
	l.NodesAre(t, 1, "node2 Ready ", "node3 Ready ")
	l.PsShows(t, "db", "has changed nodes since")

	l.On(t, 1, "volume", "create", "--node", "node3", "data")
	shows("newer", "service", "exec", "db", "cat", "/data/notes")
	shows("data-fork-", "status")
	shows("node2", "volume", "snapshots", "data")
	shows("`meshswarm volume restore data` restores it from the last copy", "node", "rm", "--force", "node3")

	lab.ExpectProblem(t, health.CodeNodeDown, "node1") // the lost manager
	lab.ExpectProblem(t, health.CodeVolumeHolder, "data")
	lab.ExpectProblem(t, health.CodeVolumeLeftover)
	lab.ExpectProblem(t, health.CodeTasksMissing, "db", "web")
}
