package worker

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/meshswarm/meshswarm/internal/testing/releaseddatatest"
)

// A worker reads the statuses that a released version has recorded, and writes all of that again.
func TestReleasedData(t *testing.T) {
	releaseddatatest.Each(t, func(t *testing.T, f *releaseddatatest.DataDir) {
		w := &Worker{
			cfg: Config{Dir: filepath.Join(f.Dir, "tasks"), Sealer: f.Sealer(t)},
			log: slog.New(slog.DiscardHandler),
		}
		var err error
		if w.statuses, err = w.loadRecord(); err != nil {
			t.Fatal(err)
		}
		f.Compare(t, "task record", w.statuses)

		w.saveRecord()
		again, err := w.loadRecord()
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(w.statuses, again, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("the record has changed (-read +written):\n%s", diff)
		}
	})
}
