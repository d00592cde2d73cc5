package nodelock

import (
	"errors"
	"os"
)

// tryLock fails: no node runs on Windows.
func tryLock(*os.File, bool) error { return errors.ErrUnsupported }
