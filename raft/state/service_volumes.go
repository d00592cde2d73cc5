package state

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
)

// ServiceVolume is a volume on the own disks of nodes, and a service that mounts it.
type ServiceVolume struct {
	Name    string `json:"Name"`
	Service string `json:"Service"` // its name
	// Nodes has the IDs of the nodes that have a volume with the name.
	Nodes []string `json:"Nodes"`
	// Single is true if the service has at most one task, which waits for its data. Then Used is the ID of the node
	// whose copy it used last, if that is known.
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
	return u.Used == nodeID && !u.ReadOnly || len(u.Nodes) == 1 && u.Nodes[0] == nodeID
}

// ServiceVolumes returns the volumes that nodes have reported and services mount, by name and service.
func ServiceVolumes(v View) (uses []ServiceVolume) {
	nodes, templated := map[string][]*Node{}, map[string][]Volume{}
	for _, n := range v.Nodes() {
		for _, x := range n.Volumes {
			nodes[x.Name] = append(nodes[x.Name], n)
			templated[x.Service] = append(templated[x.Service], x)
		}
	}
	for _, s := range v.Services() {
		names, slots := LocalVolumes(s.Spec.TaskTemplate.ContainerSpec), map[string]int{}
		if s.PendingDelete || len(names) == 0 {
			continue
		}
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
	u.ReadOnly = slices.Contains(LocalVolumes(s.Spec.TaskTemplate.ContainerSpec), name) &&
		!slices.ContainsFunc(s.Spec.TaskTemplate.ContainerSpec.Mounts,
			func(m mount.Mount) bool { return m.Source == name && !m.ReadOnly })
	for _, n := range nodes {
		u.Nodes = append(u.Nodes, n.ID)
		if u.Single && slices.Contains(n.UsedCopies, UsedCopy{Volume: name, Service: s.Spec.Name}) {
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
	waits = (!limited || wait > 0) && (s.Mode() == ModeReplicated || s.Mode() == ModeReplicatedJob)
	return waits, waits && RunsOnce(s)
}

// LostWith returns what Cluster.LostVolumes has to be when a node is removed.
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
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}
		if o := m.VolumeOptions; o != nil && o.DriverConfig != nil {
			d := o.DriverConfig
			if d.Name != "" && d.Name != "local" || d.Options["device"] != "" || d.Options["type"] != "" {
				continue
			}
		}
		if !slices.Contains(names, m.Source) {
			names = append(names, m.Source)
		}
	}
	return names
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
	return !t.RunningAt.IsZero() || t.Status.ContainerStatus != nil && t.Status.ContainerStatus.ContainerID != ""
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

// Labels of a service that ask for copies of its volumes. CopyPolicy has their meanings.
const (
	LabelVolumeCopies   = "meshswarm.volumes.copies"
	LabelVolumeEvery    = "meshswarm.volumes.every"
	LabelVolumeKeep     = "meshswarm.volumes.keep"
	LabelVolumePause    = "meshswarm.volumes.pause"
	LabelVolumeFailover = "meshswarm.volumes.failover"
	LabelVolumeMaxAge   = "meshswarm.volumes.max-age"
	LabelVolumeOutside  = "meshswarm.volumes.outside"
	LabelVolumeKeepers  = "meshswarm.volumes.keepers"
	// LabelVolumeBefore is a shell command that runs in the service's task before each snapshot.
	LabelVolumeBefore = "meshswarm.volumes.before"
)

// CopyLabels returns the labels that ParseCopyPolicy reads.
func CopyLabels() []string {
	return []string{LabelVolumeCopies, LabelVolumeEvery, LabelVolumeKeep, LabelVolumePause, LabelVolumeFailover,
		LabelVolumeMaxAge, LabelVolumeOutside, LabelVolumeKeepers, LabelVolumeBefore}
}

// maxCopies limits CopyPolicy.Copies.
const maxCopies = 8

// CopyPolicy is what the labels of a service say about copies of its volumes, with the defaults filled in.
type CopyPolicy struct {
	// Copies is the number of other nodes that keep snapshots.
	Copies int `json:"Copies,omitempty"`
	// Every is the time between two snapshots. Zero means that none are taken.
	Every time.Duration `json:"Every,omitempty"`
	// Keep is the retention, as package snapshot reads it; "" is its default.
	Keep string `json:"Keep,omitempty"`
	// Pause is the longest time for which a snapshot pauses the writers.
	Pause time.Duration `json:"Pause,omitempty"`
	// Failover is how long the holder may be lost before the service starts from a copy. Zero means never.
	Failover time.Duration `json:"Failover,omitempty"`
	// MaxAge is the age of the oldest copy that a failover uses by itself.
	MaxAge time.Duration `json:"MaxAge,omitempty"`
	// Outside is the name of the secret that describes a directory or bucket for the snapshots.
	Outside string `json:"Outside,omitempty"`
	// Keepers has constraints, separated by commas, that nodes must satisfy to get copies.
	Keepers string `json:"Keepers,omitempty"`
}

// Active reports whether snapshots are taken.
func (p CopyPolicy) Active() bool { return p.Every > 0 }

// ParseCopyPolicy reads the labels of a service. The policy is zero if they ask for no copies. It does not check the
// syntax of Keep and Keepers.
func ParseCopyPolicy(labels map[string]string) (CopyPolicy, error) {
	p := CopyPolicy{Every: time.Minute, Pause: 2 * time.Second, Keep: labels[LabelVolumeKeep],
		Outside: labels[LabelVolumeOutside], Keepers: labels[LabelVolumeKeepers]}
	text, counted := labels[LabelVolumeCopies]
	if counted {
		var err error
		if p.Copies, err = strconv.Atoi(text); err != nil || p.Copies < 0 || p.Copies > maxCopies {
			return CopyPolicy{}, fmt.Errorf("label %s: %q is not a number from 0 to %d", LabelVolumeCopies, text,
				maxCopies)
		}
	}
	duration := func(label string, to *time.Duration, least, most time.Duration, example string) (err error) {
		text, ok := labels[label]
		if !ok {
			return nil
		}
		if *to, err = time.ParseDuration(text); err != nil || *to < least || *to > most {
			return fmt.Errorf("label %s: %q is not a time from %s to %s, such as %s", label, text, least, most, example)
		}
		return nil
	}
	const year = 365 * 24 * time.Hour
	if err := cmp.Or(
		duration(LabelVolumeEvery, &p.Every, time.Second, year, "1m"),
		duration(LabelVolumePause, &p.Pause, time.Millisecond, 10*time.Minute, "2s"),
		duration(LabelVolumeFailover, &p.Failover, 5*time.Second, year, "30s"),
		duration(LabelVolumeMaxAge, &p.MaxAge, time.Second, year, "15m"),
	); err != nil {
		return CopyPolicy{}, err
	}
	if p.Copies == 0 && p.Outside == "" {
		i := slices.IndexFunc(CopyLabels(), func(l string) bool { _, ok := labels[l]; return ok })
		if counted || i < 0 {
			return CopyPolicy{}, nil
		}
		return CopyPolicy{}, fmt.Errorf("label %s has no effect without copies: add %s=1, or %s=SECRET",
			CopyLabels()[i], LabelVolumeCopies, LabelVolumeOutside)
	}
	if p.Failover > 0 {
		p.MaxAge = cmp.Or(p.MaxAge, p.Failover+max(3*p.Every, 15*time.Minute))
	}
	if err := p.checkFailover(); err != nil {
		return CopyPolicy{}, err
	}
	return p, nil
}

func (p CopyPolicy) checkFailover() error {
	switch {
	case p.Failover == 0 && p.MaxAge > 0:
		return errors.New("label " + LabelVolumeMaxAge + " has no effect without " + LabelVolumeFailover)
	case p.Failover > 0 && p.Copies == 0:
		return fmt.Errorf("label %s needs a copy on another node: add %s=1", LabelVolumeFailover, LabelVolumeCopies)
	case p.Failover > 0 && p.MaxAge <= p.Every+p.Failover:
		return fmt.Errorf("label %s: with a copy every %s and a failover after %s, the copy may be %s old by then: "+
			"set more than that", LabelVolumeMaxAge, p.Every, p.Failover, p.Every+p.Failover)
	}
	return nil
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
