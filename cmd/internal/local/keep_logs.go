package local

import (
	"fmt"

	"github.com/docker/go-units"

	"github.com/meshswarm/meshswarm/internal/usertime"
)

// parseKeepLogs reads --keep-logs-for and --keep-logs-size.
func (o *UpOptions) parseKeepLogs() (err error) {
	if o.keepLogsFor != "" {
		o.KeepLogsFor, err = usertime.ParseAge(o.keepLogsFor)
		if err != nil || o.KeepLogsFor <= 0 {
			return fmt.Errorf("--keep-logs-for %s: write a time such as 12h or 90d", o.keepLogsFor)
		}
	}
	if o.keepLogsSize == "" {
		return nil
	}
	if o.KeepLogsSize, err = units.RAMInBytes(o.keepLogsSize); err != nil {
		return fmt.Errorf("--keep-logs-size %s: write a size such as 500m or 5g, or 0 to keep no logs", o.keepLogsSize)
	}
	if o.KeepLogsSize == 0 { // in the configuration, 0 means the default, and -1 no logs
		o.KeepLogsSize = -1
	}
	return nil
}
