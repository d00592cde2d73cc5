package assign

import (
	"maps"
	"slices"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/portrange"
)

// Rows have their lists of ports in the short form of package portrange. A Set unpacks them.

// unpackPorts returns the rows of a delta with their ports unpacked.
func unpackPorts(rows state.Assignments) state.Assignments {
	unpack := portrange.UnpackShared()
	rows.Tasks, rows.Services = maps.Clone(rows.Tasks), maps.Clone(rows.Services)
	for id, t := range rows.Tasks {
		t.EndpointSpec = unpack.Endpoint(t.EndpointSpec)
		rows.Tasks[id] = t
	}
	for id, s := range rows.Services {
		s.Ports = unpack(s.Ports)
		rows.Services[id] = s
	}
	return rows
}

// sharePorts lets new tasks use the list of ports of a task that the node has already, so that a range takes its memory
// only once.
func sharePorts(tasks, known map[string]state.AssignedTask) {
	for _, t := range tasks {
		if t.EndpointSpec == nil || len(t.EndpointSpec.Ports) < portrange.Large {
			continue
		}
		for _, o := range known {
			sameSpec := o.Task.ServiceID == t.Task.ServiceID && o.Task.SpecVersion == t.Task.SpecVersion
			if sameSpec && o.EndpointSpec != nil && slices.Equal(o.EndpointSpec.Ports, t.EndpointSpec.Ports) {
				t.EndpointSpec.Ports = o.EndpointSpec.Ports
				break
			}
		}
	}
}
