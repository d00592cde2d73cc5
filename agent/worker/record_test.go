package worker

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

// openSealer seals nothing, so that fuzzing reaches what is sealed.
type openSealer struct{}

func (openSealer) Seal(_, plain []byte) []byte           { return plain }
func (openSealer) Open(_, sealed []byte) ([]byte, error) { return sealed, nil }

// FuzzRecord reads a damaged record of tasks: an error, or statuses that are written and read as the same.
func FuzzRecord(f *testing.F) {
	f.Add(
		[]byte(
			`{"t1":{"State":"running","ContainerStatus":{"ContainerID":"c","PID":1}},` +
				`"t2":{"State":"failed","Err":"x"}}`,
		),
	)
	f.Add([]byte(`{"t1":{"State":7}}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, data []byte) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, recordFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		w := &Worker{cfg: Config{Dir: dir, Sealer: openSealer{}}, log: slog.New(slog.DiscardHandler)}
		var err error
		if w.statuses, err = w.loadRecord(); err != nil {
			return
		}
		w.saveRecord()
		again, err := w.loadRecord()
		if err != nil || len(again) != len(w.statuses) {
			t.Fatalf("%d statuses, written and read %d: %v", len(w.statuses), len(again), err)
		}
	})
}

// A change of one status is appended to the record.
func TestRecordGrowsByChanges(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Sealer: openSealer{}}
	w := &Worker{cfg: cfg, log: slog.New(slog.DiscardHandler), statuses: map[string]swarm.TaskStatus{}}
	save := func() []byte {
		w.saveRecord()
		data, _ := os.ReadFile(filepath.Join(cfg.Dir, recordFile))
		return bytes.TrimRight(data, "\x00")
	}
	for i := range 1000 {
		w.statuses[strconv.Itoa(i)] = swarm.TaskStatus{State: swarm.TaskStateRunning}
	}
	before := save()

	w.statuses["7"] = swarm.TaskStatus{State: swarm.TaskStateFailed}
	added, appends := bytes.CutPrefix(save(), before)
	if !appends || len(added) > 500 {
		t.Errorf("%d bytes were written, want at most 500 at the end", len(added))
	}
	if got, err := w.loadRecord(); err != nil || got["7"].State != swarm.TaskStateFailed {
		t.Errorf("read %v, %v", got["7"], err)
	}
}
