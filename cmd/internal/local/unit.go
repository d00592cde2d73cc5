package local

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/api"
)

// leastStopTime is what a node needs at a shutdown to stop its tasks and send their final snapshots. It is systemd's
// own default.
const leastStopTime = 90 * time.Second

// unit is the service or scope of systemd that contains a process.
type unit struct {
	// name is empty if the unit is not known.
	name string
	// isMain is set if the process is the service's main process.
	isMain bool
	// isPassedOver is set if the process gets no SIGTERM when systemd stops the unit.
	isPassedOver bool
	// hastyUnit names this unit, or the account's systemd around it, if its stop timeout is below leastStopTime.
	// hastyTimeout is that timeout.
	hastyUnit, hastyTimeout string
}

// findUnit asks systemd about the unit of a process of this account.
func findUnit(ctx context.Context, pid int) unit {
	manager := newSystemd()
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)) // without it, the unit is not known
	names := unitNames(string(groups))
	if !manager.booted || len(names) == 0 {
		return unit{}
	}
	var u unit
	for i, name := range names {
		manager.user = i > 0
		properties := manager.show(ctx, name, "MainPID", "KillMode", "TimeoutStopUSec")
		u.name = name
		u.isMain = properties["MainPID"] == strconv.Itoa(pid)
		u.isPassedOver = !u.isMain && slices.Contains([]string{"process", "mixed", "none"}, properties["KillMode"])
		if timeout := properties["TimeoutStopUSec"]; u.hastyUnit == "" && isTooShort(timeout) {
			u.hastyUnit, u.hastyTimeout = name, timeout
		}
	}
	return u
}

// shutdownRisk is api.NodeStats.ShutdownRisk for a node in the unit.
func (u unit) shutdownRisk() string {
	switch {
	case u.isPassedOver:
		return api.ShutdownUnordered
	case u.hastyUnit != "":
		return api.ShutdownHasty
	}
	return ""
}

// unitNames returns the units in the text of /proc/PID/cgroup: first the system unit, and if that is an account's
// systemd (user@), then the account's unit inside it.
func unitNames(groups string) (names []string) {
	var path string
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		isOfSystemd := len(fields) == 3 && slices.Contains([]string{"", "name=systemd"}, fields[1])
		if isOfSystemd && len(fields[2]) > len(path) { // it may use only one of these two hierarchies
			path = fields[2]
		}
	}
	for name := range strings.SplitSeq(path, "/") {
		if !strings.HasSuffix(name, ".service") && !strings.HasSuffix(name, ".scope") {
			continue
		}
		names = append(names, name)
		if !strings.HasPrefix(name, "user@") {
			break
		}
	}
	return names
}

// isTooShort reports whether a value of TimeoutStopUSec, such as "1min 30s", is below leastStopTime.
func isTooShort(timeout string) bool {
	d, err := time.ParseDuration(strings.NewReplacer("min", "m", " ", "").Replace(timeout))
	return err == nil && 0 < d && d < leastStopTime // Go knows neither days nor "infinity"
}
