package task

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/integration/releaseddatatest"
)

// A worker reads the statuses that a released version has recorded, and writes all of that again.
func TestReleasedData(t *testing.T) {
	releaseddatatest.Each(t, func(t *testing.T, f *releaseddatatest.DataDir) {
		w := &Worker{
			cfg: Config{Dir: filepath.Join(f.Dir, "tasks"), Sealer: f.Sealer(t)},
			log: slog.New(slog.DiscardHandler),
		}
		for range 2 {
			var err error
			if w.statuses, err = w.loadRecord(); err != nil {
				t.Fatal(err)
			}
			f.Compare(t, "task record", w.statuses)
			w.saveRecord()
		}
	})
}
