package shim

import (
	"os"
	"path/filepath"
	"time"
)

// pausedFile is in the directory of a container that has been paused behind the engine's back, for a copy of its
// volumes. Its time is the end of the last pause, or in the future while one lasts.
const pausedFile = "paused"

const (
	// maxNotedPause is how long a pause counts whose end is never noted.
	maxNotedPause = 10 * time.Minute
	// pauseMargin is how long after its end a pause can still make a command fail.
	pauseMargin = 100 * time.Millisecond
)

// NotePause records that such a pause begins, or has ended.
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

// PausedSince reports whether the container has been in such a pause since a time.
func (c Client) PausedSince(t time.Time) bool {
	info, err := os.Stat(filepath.Join(c.Dir, pausedFile))
	return err == nil && info.ModTime().After(t)
}
