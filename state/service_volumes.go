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

	slot int // of the replica that has its data in it
}

// OnlyOn reports whether the service's data is on this node and no other.
func (u ServiceVolume) OnlyOn(nodeID string) bool {
	wroteThere := u.Used == nodeID && !u.ReadOnly
	hasOnlyCopy := len(u.Nodes) == 1 && u.Nodes[0] == nodeID
	return wroteThere || hasOnlyCopy
}

// Volumes returns the volumes with data that nodes have reported and services mount, by name and service.
func (u *Usage) Volumes() (all []ServiceVolume) {
	for _, s := range u.services {
		mounters := map[string][]*Replica{}
		for _, r := range u.Replicas(s) {
			for _, name := range r.Named {
				mounters[name] = append(mounters[name], r)
			}
		}

		for name, replicas := range mounters {
			if x := u.serviceVolume(name, replicas); len(x.Nodes) > 0 {
				all = append(all, x)
			}
		}
	}

	slices.SortFunc(all, func(a, b ServiceVolume) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Service, b.Service))
	})
	return all
}

// serviceVolume describes a volume for the replicas of one service that mount it.
func (u *Usage) serviceVolume(name string, replicas []*Replica) ServiceVolume {
	s, nodes := replicas[0].Service, u.NodesWithData(name)
	x := ServiceVolume{Name: name, Service: s.Spec.Name, ReadOnly: !replicas[0].Writes(name), slot: replicas[0].Slot}
	x.Waits, x.Single = WaitsForVolumes(s)
	x.Single = x.Single || SharesVolumes(&s.Spec)

	for _, n := range nodes {
		x.Nodes = append(x.Nodes, n.ID)
	}

	if i := slices.IndexFunc(replicas, func(r *Replica) bool { return slices.Contains(nodes, r.Node) }); i >= 0 {
		x.slot = replicas[i].Slot
		if x.Single {
			x.Used = replicas[i].Node.ID
		}
	}
	return x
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
func (u *Usage) LostWith(n *Node, now time.Time) []LostVolume {
	lost := slices.Clone(u.lost)
	add := func(x Volume, service string, slot int) {
		x.Service, x.Slot = service, slot
		lost = append(lost, LostVolume{Volume: x, Node: n.Name(), Removed: now})
	}

	for _, x := range u.Volumes() {
		if x.Waits && x.OnlyOn(n.ID) {
			isEarlier := func(l LostVolume) bool { return l.Name == x.Name && l.Service == x.Service }
			lost = slices.DeleteFunc(lost, isEarlier)
			add(*n.Volume(x.Name), x.Service, x.slot)
		}
	}

	for _, s := range u.services {
		for _, p := range DirectoriesOf(s, n) {
			add(Volume{Name: p.Path}, s.Spec.Name, p.Slot)
		}

		for _, p := range n.Paths {
			if x := n.Volume(p.Volume); x != nil && u.wouldMiss(s, n, p) {
				add(*x, s.Spec.Name, p.Slot)
			}
		}
	}

	return lost[max(0, len(lost)-MaxVolumes):]
}

// wouldMiss reports whether a node's path is a kept volume that a service needs, and has not replaced on another node.
// It needs no claim: a slot has none on a node that has joined again since its last task.
func (u *Usage) wouldMiss(s *Service, n *Node, p DataPath) bool {
	if !p.KeptFor(&s.Spec) || !slices.Contains(u.ReplicaOn(s, p.Slot, n).Needed(), p) {
		return false
	}
	if set := u.view.VolumeSetOf(p.Volume); set != nil {
		return set.Holder == n.ID
	}

	claim := Claim{Service: p.Service, Slot: p.Slot, Kind: PathKept, Name: p.Path}
	isSame := func(c NodeClaim) bool { return c.Claim == claim }
	return slices.Contains(n.Claims, claim) || !slices.ContainsFunc(u.SlotClaims(p.Service, p.Slot), isSame)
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
