package engine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/backend"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/errdefs"
	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/engine/shim"
	"github.com/meshswarm/meshswarm/engine/shimlog"
)

// ContainerLogs implements Docker's container backend.
func (con *console) ContainerLogs(
	ctx context.Context, name string, o *container.LogsOptions,
) (<-chan *backend.LogMessage, bool, error) {
	c, err := con.table.find(name)
	if err != nil {
		return nil, false, err
	}
	if c.HostConfig.LogConfig.Type == "none" {
		return nil, false, errdefs.NotImplemented(errors.New("configured logging driver does not support reading"))
	}
	q, err := shimlog.ParseQuery(o)
	if err != nil {
		return nil, false, err
	}
	ended := func() bool {
		con.table.mu.Lock()
		defer con.table.mu.Unlock()
		return c.hasEndedLocked()
	}
	var details []backend.LogAttr
	if o.Details {
		details = c.logDetails()
	}
	out := make(chan *backend.LogMessage, 64)
	go func() {
		defer close(out)
		err := shimlog.Read(ctx, c.dir, q, ended, func(l shim.Entry) bool {
			m := &backend.LogMessage{Line: []byte(l.Log), Source: l.Stream, Timestamp: l.Time, Attrs: details}
			select {
			case out <- m:
				return true
			case <-ctx.Done():
				return false
			}
		})
		if err != nil && ctx.Err() == nil {
			select {
			case out <- &backend.LogMessage{Err: err}:
			case <-ctx.Done():
			}
		}
	}()
	return out, c.Config.Tty, nil
}

// writeLogs writes the log so far.
func writeLogs(ctx context.Context, c *ctr, stdout, stderr io.Writer) error {
	q, _ := shimlog.ParseQuery(&container.LogsOptions{ShowStdout: stdout != nil, ShowStderr: stderr != nil})
	var failed error
	err := shimlog.Read(ctx, c.dir, q, nil, func(l shim.Entry) bool {
		w := stdout
		if l.Stream == "stderr" {
			w = stderr
		}
		_, failed = io.WriteString(w, l.Log)
		return failed == nil
	})
	return errors.Join(err, failed)
}

// checkLog refuses a driver or an option that the engine does not have.
func checkLog(c container.LogConfig) error {
	_, _, err := logLimits(c)
	if err != nil || c.Type == "none" {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(c.Config)) {
		if !slices.Contains(logOptions, key) && !slices.Contains(idleLogOptions, key) {
			return refuse("log option "+key, "leave it out; there are "+strings.Join(logOptions, ", "))
		}
	}
	return nil
}

// logOptions are the options that the engine applies.
var logOptions = []string{"max-size", "max-file", "tag", "labels", "labels-regex", "env", "env-regex"}

// idleLogOptions change only how Docker stores lines, not what a reader gets. Many Compose files have them.
var idleLogOptions = []string{"compress", "max-buffer-size", "mode"}

// logWarnings names the options that have no effect.
func logWarnings(c container.LogConfig) []string {
	out := []string{}
	for _, key := range idleLogOptions {
		if value, ok := c.Config[key]; ok && value != "blocking" && value != "false" {
			out = append(out, "The log option "+key+" has no effect on the built-in container engine.")
		}
	}
	return out
}

// logLimits reads the options of Docker's json-file driver. "local" has other defaults, and "none" keeps nothing.
func logLimits(c container.LogConfig) (size int64, files int, err error) {
	files = 1
	switch c.Type {
	case "", "json-file":
	case "local":
		size, files = 20<<20, 5
	case "none":
		return shim.NoLog, 1, nil
	default:
		return 0, 0, errdefs.InvalidParameter(fmt.Errorf("the built-in container engine has no log driver %q: "+
			"there are json-file, local and none", c.Type))
	}
	if v := c.Config["max-size"]; v == "-1" {
		size = 0
	} else if v != "" {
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
