package shim

import (
	"os"
	"path/filepath"
	"time"
)

// pausedFile is in the directory of a container that the node has paused without telling the engine, to copy its
// volumes. Its modification time is the end of the last pause, or in the future while a pause lasts.
const pausedFile = "paused"

const (
	// maxNotedPause is how long a pause is assumed to last if its end is never recorded.
	maxNotedPause = 10 * time.Minute
	// pauseMargin is how long after its end a pause can still make a command fail.
	pauseMargin = 100 * time.Millisecond
)

// NotePause records the beginning or the end of a pause that the engine has not made, so that health checks that fail
// meanwhile are ignored.
func (c Client) NotePause(begins bool) {
	path := filepath.Join(c.Dir, pausedFile)
	until := time.Now().Add(pauseMargin)
	if begins {
		until = until.Add(maxNotedPause)
	}
	// Without the file, a health check may fail once.
	_ = os.WriteFile(path, nil, 0o600)
	_ = os.Chtimes(path, until, until)
}

// PausedSince reports whether a pause that NotePause has recorded lasted beyond t.
func (c Client) PausedSince(t time.Time) bool {
	info, err := os.Stat(filepath.Join(c.Dir, pausedFile))
	return err == nil && info.ModTime().After(t)
}
