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

// fullStopTime is the stop timeout of the node's unit, and the one that the step for root gives the account's systemd.
const fullStopTime = 15 * time.Minute

// unit is the service or scope of systemd that contains a process.
type unit struct {
	// name is empty if the unit is not known.
	name string
	// isMain is set if the process is the service's main process.
	isMain bool
	// isPassedOver is set if the process gets no SIGTERM when systemd stops the unit.
	isPassedOver bool
	// stopTime is how long the process may take to stop, or 0 for no limit. It is the stop timeout of limitedBy: this
	// unit, or the account's systemd around it.
	stopTime  time.Duration
	limitedBy string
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
		if d := stopTimeout(properties); d != 0 && (u.stopTime == 0 || d < u.stopTime) {
			u.stopTime, u.limitedBy = d, name
		}
	}
	return u
}

// shutdownRisk is api.NodeStats.ShutdownRisk for a node in the unit.
func (u unit) shutdownRisk() string {
	switch {
	case u.isPassedOver:
		return api.ShutdownUnordered
	case u.stopTime != 0 && u.stopTime < leastStopTime:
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

// stopTimeout reads a unit's TimeoutStopUSec, such as "1min 30s". It returns 0 for days and for "infinity".
func stopTimeout(properties map[string]string) time.Duration {
	d, _ := time.ParseDuration(strings.NewReplacer("min", "m", " ", "").Replace(properties["TimeoutStopUSec"]))
	return d
}
