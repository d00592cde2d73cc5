package worker

import (
	"context"
	"maps"
	"os"
	"path/filepath"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/secrets/journal"
)

const recordFile = "tasks.sealed"

var recordAD = []byte("meshswarm task record v1")

// saveChanges writes the record each time that a status has changed.
func (w *Worker) saveChanges(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.save:
			w.saveRecord()
		}
	}
}

// record returns the record's file. Calls of loadRecord and saveRecord never overlap.
func (w *Worker) record() *journal.Journal[map[string]swarm.TaskStatus] {
	if w.journal == nil {
		w.journal = &journal.Journal[map[string]swarm.TaskStatus]{
			Path: filepath.Join(w.cfg.Dir, recordFile), AD: recordAD, Sealer: w.cfg.Sealer,
		}
	}
	return w.journal
}

// saveRecord updates the record. If that fails, the next change tries again. A restart before that only repeats
// reports.
func (w *Worker) saveRecord() {
	if w.cfg.Dir == "" {
		return
	}
	w.mu.Lock()
	statuses := maps.Clone(w.statuses)
	w.mu.Unlock()
	err := os.MkdirAll(w.cfg.Dir, 0o700)
	if err == nil {
		err = w.record().Save(statuses)
	}
	if err != nil {
		w.log.Error("saving the task record", "err", err)
	}
}

func (w *Worker) loadRecord() (map[string]swarm.TaskStatus, error) {
	if w.cfg.Dir == "" {
		return nil, nil
	}
	return w.record().Load()
}
