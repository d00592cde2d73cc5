package engine

import (
	"fmt"
	"strconv"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/docker/go-units"
)

// logLimits reads the options of Docker's json-file driver. "local" has the same, and "none" keeps nothing.
func logLimits(c container.LogConfig) (size int64, files int, err error) {
	files = 1
	switch c.Type {
	case "", "json-file", "local":
	case "none":
		return 1, 1, nil
	default:
		return 0, 0, errdefs.InvalidParameter(fmt.Errorf("the built-in container engine has no log driver %q: "+
			"there are json-file, local and none", c.Type))
	}
	if v := c.Config["max-size"]; v != "" && v != "-1" {
		if size, err = units.RAMInBytes(v); err != nil {
			return 0, 0, errdefs.InvalidParameter(fmt.Errorf("max-size %q: %w", v, err))
		}
	}
	if v := c.Config["max-file"]; v != "" {
		if files, err = strconv.Atoi(v); err != nil || files < 1 {
			return 0, 0, errdefs.InvalidParameter(fmt.Errorf("max-file %q is not a number of files", v))
		}
	}
	return size, files, nil
}
