package main

import (
	"context"
	"io/fs"
	"os"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// takeSnapshot is the scripts' command snapshot. Files must have content, of at most one block.
func takeSnapshot(ts *testscript.TestScript, _ bool, args []string) {
	ctx, volume, set := context.Background(), args[0], args[1]
	repo := snapshot.OpenDir(ts.MkAbs(args[2]), set)
	w, err := repo.NewWriter(ctx, "")
	ts.Check(err)
	defer w.Close()
	ts.Check(fs.WalkDir(os.DirFS(ts.MkAbs(".")), volume, func(path string, d fs.DirEntry, err error) error {
		ts.Check(err)
		e := &snapshot.Entry{Path: path, Type: snapshot.Dir, Mode: 0o755, UID: 70, GID: 71, ModTime: time.Unix(1e9, 0)}
		if d.IsDir() {
			return w.Entry(e)
		}
		data := ts.ReadFile(path)
		e.Type, e.Mode, e.Size = snapshot.File, 0o644, int64(len(data))
		ts.Check(w.Entry(e))
		return w.Block(0, []byte(data))
	}))
	ts.Check(w.End())
	h, err := w.Commit(snapshot.Header{Epoch: 1, Time: time.Now(), Volumes: []snapshot.Volume{{Name: volume}}})
	ts.Check(err)
	for _, file := range args[3:] {
		store, err := snapshot.ParseOffSite([]byte(ts.ReadFile(file)))
		ts.Check(err)
		_, err = snapshot.Copy(ctx, store.Open(set), repo, h.ID)
		ts.Check(err)
	}
}
