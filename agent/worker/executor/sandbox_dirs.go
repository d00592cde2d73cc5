package executor

import (
	"fmt"
	"os"
	"path/filepath"
)

const sandboxDir = "sandboxes"

// sandboxDirs is the parent of the directories that the node shares with its sandboxes, one for each task.
type sandboxDirs string

func (d sandboxDirs) of(taskID string) string {
	return filepath.Join(string(d), taskID)
}

func (d sandboxDirs) remove(taskID string) error {
	if err := os.RemoveAll(d.of(taskID)); err != nil {
		return fmt.Errorf("remove the sandbox's directory: %w", err)
	}
	return nil
}
