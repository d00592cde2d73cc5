package worker

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A node can read the statuses that an earlier version has recorded. Otherwise it would report its tasks again, or as
// lost.
func TestGolden(t *testing.T) {
	const file = "tasks.sealed"
	in := func(dir string) *Worker {
		return &Worker{cfg: Config{Dir: dir, Sealer: goldentest.Sealer{}}, log: slog.New(slog.DiscardHandler)}
	}
	decode := func(data []byte) (map[string]swarm.TaskStatus, error) {
		w := in(t.TempDir())
		if err := os.WriteFile(filepath.Join(w.cfg.Dir, file), data, 0o600); err != nil {
			return nil, err
		}
		return w.loadRecord()
	}
	goldentest.Check(t, file, goldentest.Codec[map[string]swarm.TaskStatus]{
		Encode: func(all map[string]swarm.TaskStatus) ([]byte, error) {
			w := in(t.TempDir())
			w.statuses = all
			w.saveRecord()
			return os.ReadFile(filepath.Join(w.cfg.Dir, file))
		},
		Decode: decode,
		Text: func(data []byte) ([]byte, error) {
			all, err := decode(data)
			if err != nil {
				return nil, err
			}
			return json.Marshal(all)
		},
	})
}
