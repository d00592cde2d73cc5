package volumes

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// TestCommandBeforeSnapshot: what the command writes is in the off-site snapshot, and its failure is in `status`.
func TestCommandBeforeSnapshot(t *testing.T) {
	name := volumeName(t)
	l := lab.New(t, 1, 1)
	file := fmt.Appendf(nil, "directory=%s\nkey=%s\n", t.TempDir(), strings.Repeat("A", 43)+"=")
	path := filepath.Join(t.TempDir(), "outside")
	offSite, err := snapshot.ParseOffSite(file)
	if err := errors.Join(err, os.WriteFile(path, file, 0o600)); err != nil {
		t.Fatal(err)
	}
	l.On(t, 1, "secret", "create", "outside", path)
	l.Deploy(t, "--name", "db", "--mount", "source="+name+",target=/data", "--stop-grace-period", "0s",
		"--label", state.LabelVolumeOffSite+"=outside", "--label", state.LabelVolumeEvery+"=1s",
		"--label", state.LabelVolumePause+"=1m", "--label", state.LabelVolumeBefore+"=echo 'the dump' >/data/dump",
		images.Tools, "sleep", "3600")
	lab.Eventually(t, 2*time.Minute, "the off-site dump", func() error {
		headers, _, err := offSite.Snapshots(t.Context())
		if len(headers) == 0 {
			return lab.ErrOr(err)
		}
		var stream bytes.Buffer
		h := headers[0]
		from, err := offSite.Find(t.Context(), &h)
		if err != nil {
			return err
		}
		err = snapshot.Restore(t.Context(), from, h.ID, nil, snapshot.NewEncoder(&stream))
		if !strings.Contains(stream.String(), "the dump\n") {
			return lab.ErrOr(err)
		}
		return nil
	})

	l.On(t, 1, "service", "update", "--detach",
		"--label-add", state.LabelVolumeBefore+"=echo no login >&2; exit 3", "db")
	lab.Eventually(t, 2*time.Minute, "the command's failure in status", func() error {
		if out, _ := l.Run("-H", l.Socket(1), "status"); !strings.Contains(out, "exit code 3: no login") {
			return errors.New(out)
		}
		return nil
	})

	lab.ExpectProblem(t, health.CodeVolumeCopy)
}
