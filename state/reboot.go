package state

import (
	"encoding/json"
	"time"

	"github.com/docker/docker/api/types/swarm"
)

// LabelReboot is a label of nodes, with a Reboot in JSON. `node reboot` gives it to all its nodes first, and removes it
// when the last one is back.
const LabelReboot = "meshswarm.reboot"

// Reboot is what `node reboot` needs to continue after an interruption.
type Reboot struct {
	Began time.Time `json:"Began"`
	// Boot identifies the machine's boot at that time.
	Boot string `json:"Boot"`
	// Unhealthy has the names of the services that were not healthy then.
	Unhealthy []string `json:"Unhealthy,omitempty"`
	// Availability is set while the node is drained for its reboot, to the availability that it gets back. Such a drain
	// does not stop the tasks that no other node can run.
	Availability swarm.NodeAvailability `json:"Availability,omitempty"`
}

// ParseReboot reads the value of LabelReboot.
func ParseReboot(value string) (r Reboot, err error) {
	err = json.Unmarshal([]byte(value), &r)
	return r, err
}

// IsDrainedForReboot reports whether `node reboot` has drained a node.
func IsDrainedForReboot(spec *swarm.NodeSpec) bool {
	r, _ := ParseReboot(spec.Labels[LabelReboot]) // most nodes have none
	return spec.Availability == swarm.NodeAvailabilityDrain && r.Availability != ""
}
