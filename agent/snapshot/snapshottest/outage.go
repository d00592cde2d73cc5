package snapshottest

import (
	"errors"
	"os"
)

// BeginOutage makes every access to a store's directory fail, without making the directory look deleted.
func BeginOutage(dir string) error {
	return errors.Join(os.Rename(dir, dir+".away"), os.Symlink(dir, dir))
}

// EndOutage undoes BeginOutage.
func EndOutage(dir string) error {
	return errors.Join(os.Remove(dir), os.Rename(dir+".away", dir))
}
