package state

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// ServiceVolume is a volume on the local disks of nodes, and a service that mounts it.
type ServiceVolume struct {
	Name    string `json:"Name"`
	Service string `json:"Service"` // its name
	// Nodes has the IDs of the nodes that have a volume with the name.
	Nodes []string `json:"Nodes"`
	// Single is true if the service waits for its data, and has at most one task or SharesVolumes. Then Used is the ID
	// of the node whose copy it used last, if that is known.
	Single bool   `json:"Single,omitempty"`
	Used   string `json:"Used,omitempty"`
	// Waits is true if tasks wait for their data. Those of global services and of services that accept empty volumes
	// (LabelVolumeWait with 0s) do not.
	Waits bool `json:"Waits,omitempty"`
	// ReadOnly is true if the service does not write to the volume.
	ReadOnly bool `json:"ReadOnly,omitempty"`

	slot int // of the task that has its data in it
}

// OnlyOn reports whether the service's data is on this node and no other.
func (u ServiceVolume) OnlyOn(nodeID string) bool {
	wroteThere := u.Used == nodeID && !u.ReadOnly
	hasOnlyCopy := len(u.Nodes) == 1 && u.Nodes[0] == nodeID
	return wroteThere || hasOnlyCopy
}

// ServiceVolumes returns the volumes with data that nodes have reported and services mount, by name and service.
func ServiceVolumes(v View) (uses []ServiceVolume) {
	nodes, templated := map[string][]*Node{}, map[string][]Volume{}
	for _, n := range v.Nodes() {
		for _, x := range n.Volumes {
			if x.Unchanged {
				continue
			}
			nodes[x.Name] = append(nodes[x.Name], n)
			templated[x.Service] = append(templated[x.Service], x)
		}
	}
	for _, s := range v.Services() {
		names := LocalVolumes(s.Spec.TaskTemplate.ContainerSpec)
		if s.PendingDelete || len(names) == 0 {
			continue
		}
		slots := map[string]int{}
		for _, x := range templated[s.Spec.Name] {
			place := &Task{ServiceID: s.ID, ServiceName: s.Spec.Name, Slot: x.Slot}
			own := NewPlaceholders(place, s.Spec.Labels, "", swarm.Platform{})
			if slices.ContainsFunc(names, func(name string) bool { is, _ := own.Expand(name); return is == x.Name }) {
				slots[x.Name] = x.Slot
			}
		}
		for _, name := range names {
			if len(nodes[name]) > 0 && (RunsOnce(s) || slots[name] == 0) {
				slots[name] = 1
			}
		}
		for name, slot := range slots {
			uses = append(uses, serviceVolume(v, s, name, slot, nodes[name]))
		}
	}
	slices.SortFunc(uses, func(a, b ServiceVolume) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Service, b.Service))
	})
	return uses
}

func serviceVolume(v View, s *Service, name string, slot int, nodes []*Node) ServiceVolume {
	u := ServiceVolume{Name: name, Service: s.Spec.Name, slot: slot}
	u.Waits, u.Single = WaitsForVolumes(s)
	u.Single = u.Single || SharesVolumes(&s.Spec)
	u.ReadOnly = slices.Contains(LocalVolumes(s.Spec.TaskTemplate.ContainerSpec), name) &&
		!slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts,
			func(m mount.Mount) bool { return m.Source == name && !m.ReadOnly })
	for _, n := range nodes {
		u.Nodes = append(u.Nodes, n.ID)
		if u.Single && n.usedBy(s.Spec.Name, name) {
			u.Used = n.ID
		}
	}
	slices.Sort(u.Nodes)
	if u.Single && u.Used == "" {
		var last time.Time
		for _, t := range v.TasksByService(s.ID) {
			if TouchedDisk(t) && slices.Contains(u.Nodes, t.NodeID) && !t.CreatedAt.Before(last) {
				u.Used, last = t.NodeID, t.CreatedAt
			}
		}
	}
	return u
}

// WaitsForVolumes reports whether a service's tasks wait for their data, and whether it then has at most one task.
func WaitsForVolumes(s *Service) (waits, single bool) {
	wait, limited := VolumeWait(s)
	acceptsEmpty := limited && wait <= 0
	waits = !acceptsEmpty && !s.Mode().PerNode()
	return waits, waits && RunsOnce(s)
}

// LostWith returns the new value of Cluster.LostVolumes for the removal of a node. It adds the volumes and directories
// whose data is only on that node.
func LostWith(v View, nodeID string, now time.Time) []LostVolume {
	lost, n := slices.Clone(v.Cluster().LostVolumes), v.Node(nodeID)
	for _, u := range ServiceVolumes(v) {
		if !u.Waits || !u.OnlyOn(nodeID) {
			continue
		}
		x := *n.Volume(u.Name)
		x.Service, x.Slot = u.Service, u.slot
		lost = slices.DeleteFunc(lost,
			func(l LostVolume) bool { return l.Name == x.Name && l.Service == x.Service })
		lost = append(lost, LostVolume{Volume: x, Node: n.Name(), Removed: now})
	}
	for _, s := range v.Services() {
		for _, p := range DirectoriesOf(s, n) {
			x := Volume{Name: p.Path, Service: s.Spec.Name, Slot: p.Slot}
			lost = append(lost, LostVolume{Volume: x, Node: n.Name(), Removed: now})
		}
		for _, d := range NeededUnnamed(&s.Spec, n) {
			set := v.VolumeSetOf(d.Volume)
			hasLeft := set != nil && set.Holder != nodeID
			if x := n.Volume(d.Volume); x != nil && !hasLeft && !s.PendingDelete {
				kept := *x
				kept.Service, kept.Slot = s.Spec.Name, d.Slot
				lost = append(lost, LostVolume{Volume: kept, Node: n.Name(), Removed: now})
			}
		}
	}
	return lost[max(0, len(lost)-MaxVolumes):]
}

// LocalVolumes returns the volumes of a spec whose data is on the node's own disk, with the spec's names: named volumes
// of the engine's default driver without a device. The data of a device or another driver may be available on all
// nodes.
func LocalVolumes(c *swarm.ContainerSpec) []string {
	if c == nil {
		return nil
	}
	var names []string
	for _, m := range c.Mounts {
		if isLocalVolume(m) && !slices.Contains(names, m.Source) {
			names = append(names, m.Source)
		}
	}
	return names
}

func isLocalVolume(m mount.Mount) bool {
	if m.Type != mount.TypeVolume || m.Source == "" {
		return false
	}
	return m.VolumeOptions == nil || usesOwnDisk(m.VolumeOptions.DriverConfig)
}

// usesOwnDisk reports whether a volume's driver, which may be nil, is the engine's default one without a device.
func usesOwnDisk(d *mount.Driver) bool {
	if d == nil {
		return true
	}
	isDefault := d.Name == "" || d.Name == "local"
	return isDefault && d.Options["device"] == "" && d.Options["type"] == ""
}

// VolumeWait returns how long tasks of a service wait for the node with their data, or false if they wait without
// limit.
func VolumeWait(s *Service) (time.Duration, bool) {
	if s == nil {
		return 0, false
	}
	d, err := time.ParseDuration(s.Spec.Labels[LabelVolumeWait])
	return d, err == nil
}

// TouchedDisk reports whether a task may have used its volumes.
func TouchedDisk(t *Task) bool {
	hadContainer := t.Status.ContainerStatus != nil && t.Status.ContainerStatus.ContainerID != ""
	return hadContainer || !t.RunningAt.IsZero()
}

// RunsOnce reports whether a service has at most one task.
func RunsOnce(s *Service) bool {
	count := func(n *uint64) uint64 { return *cmp.Or(n, new(uint64(1))) }
	switch m := s.Spec.Mode; s.Mode() {
	case ModeReplicated:
		return m.Replicated == nil || count(m.Replicated.Replicas) <= 1
	case ModeReplicatedJob:
		return count(cmp.Or(m.ReplicatedJob.TotalCompletions, m.ReplicatedJob.MaxConcurrent)) <= 1
	}
	return false
}

// TaskVolumes returns the names of the local volumes that a task mounts on a node, with its templates filled in.
func TaskVolumes(t *Task, c *swarm.ContainerSpec, serviceLabels map[string]string, d swarm.NodeDescription) []string {
	names := LocalVolumes(c)
	for i, name := range names {
		if strings.Contains(name, "{{") {
			names[i], _ = NewPlaceholders(t, serviceLabels, d.Hostname, d.Platform).Expand(name)
		}
	}
	return names
}
