package sched

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// clusterVolumes indexes the cluster volumes (CSI), and the tasks that use them. A task's volumes are chosen together
// with its node.
type clusterVolumes struct {
	volumes  map[string]*volumeInfo
	names    map[string]string // IDs
	groups   map[string]set    // of IDs
	draining set               // volumes that tasks must leave
}

// volumeInfo is a cluster volume with its uses. The volume is nil if it was deleted while tasks still use it.
type volumeInfo struct {
	volume *state.ClusterVolume
	uses   map[string]volumeUser // by task ID
}

// volumeUser describes how a task uses a cluster volume.
type volumeUser struct {
	node   string
	writes bool
}

func newClusterVolumes() *clusterVolumes {
	return &clusterVolumes{volumes: map[string]*volumeInfo{}, names: map[string]string{}, groups: map[string]set{},
		draining: set{}}
}

func (d *clusterVolumes) volumeInfo(id string) *volumeInfo {
	s := d.volumes[id]
	if s == nil {
		s = &volumeInfo{uses: map[string]volumeUser{}}
		d.volumes[id] = s
	}
	return s
}

// set replaces a volume; nil means that it was deleted.
func (d *clusterVolumes) set(id string, v *state.ClusterVolume) {
	s := d.volumeInfo(id)
	if old := s.volume; old != nil {
		if d.names[old.Spec.Name] == id {
			delete(d.names, old.Spec.Name)
		}
		delete(d.groups[old.Spec.Group], id)
		if len(d.groups[old.Spec.Group]) == 0 {
			delete(d.groups, old.Spec.Group)
		}
	}
	delete(d.draining, id)
	s.volume = v
	if v == nil {
		if len(s.uses) == 0 {
			delete(d.volumes, id)
		}
		return
	}
	d.names[v.Spec.Name] = id
	if v.Spec.Group != "" {
		if d.groups[v.Spec.Group] == nil {
			d.groups[v.Spec.Group] = set{}
		}
		d.groups[v.Spec.Group][id] = struct{}{}
	}
	if v.Spec.Availability == volume.AvailabilityDrain || v.Forced {
		d.draining[id] = struct{}{}
	}
}

// follow updates a task's uses. Either version may be nil. A task uses its volumes until it is known to have ended.
func (d *clusterVolumes) follow(old, t *state.Task) {
	if old != nil && len(old.Volumes) > 0 {
		for _, u := range old.Volumes {
			s := d.volumeInfo(u.ID)
			delete(s.uses, old.ID)
			if len(s.uses) == 0 && s.volume == nil {
				delete(d.volumes, u.ID)
			}
		}
	}
	if t != nil && len(t.Volumes) > 0 && !state.Terminal(t.Status.State) {
		for _, u := range t.Volumes {
			s := d.volumeInfo(u.ID)
			s.uses[t.ID] = volumeUser{t.NodeID, !u.ReadOnly || s.uses[t.ID].writes}
		}
	}
}

// clusterMounts returns the mounts of a spec that are cluster volumes.
func clusterMounts(c *swarm.ContainerSpec) []mount.Mount {
	if c == nil {
		return nil
	}
	var out []mount.Mount
	for _, m := range c.Mounts {
		if m.Type == mount.TypeCluster {
			out = append(out, m)
		}
	}
	return out
}

// obstacle is the reason why there is no volume for a mount on a node.
type obstacle struct {
	kind int // index of obstacles
	text string
}

// The kinds of obstacles, the most informative last.
const (
	noVolume = iota
	notMade
	notActive
	noPlugin
	outOfReach
	tooMany
	onlyRead
	inUse
)

var obstacles = []string{
	noVolume: "no such volume", notMade: "not created yet", notActive: "volume not active", noPlugin: "no CSI plugin",
	outOfReach: "out of the volume's reach",
	tooMany:    "as many volumes as the plugin allows", onlyRead: "volume only for reading", inUse: "in use",
}

// choose returns a volume for each mount of a task on a node, or the obstacle.
func (d *clusterVolumes) choose(mounts []mount.Mount, n *nodeInfo) ([]state.VolumeUse, *obstacle) {
	var out []state.VolumeUse
	for _, m := range mounts {
		found, no := d.find(m, n, out)
		if no != nil {
			return nil, no
		}
		out = append(out, state.VolumeUse{ID: found, Source: m.Source, Target: m.Target, ReadOnly: m.ReadOnly})
	}
	return out, nil
}

// find returns the ID of the volume for a mount. In a group, that is the volume with the fewest tasks.
func (d *clusterVolumes) find(m mount.Mount, n *nodeInfo, chosen []state.VolumeUse) (string, *obstacle) {
	group, isGroup := strings.CutPrefix(m.Source, state.GroupPrefix)
	if !isGroup {
		id, there := d.names[m.Source]
		if !there {
			return "", &obstacle{noVolume, fmt.Sprintf("there is no cluster volume %s", m.Source)}
		}
		return id, d.obstacle(d.volumes[id], m.ReadOnly, n, chosen)
	}
	ids := sorted(d.groups[group])
	slices.SortStableFunc(ids, func(a, b string) int {
		return cmp.Compare(len(d.volumes[a].uses), len(d.volumes[b].uses))
	})
	no := &obstacle{noVolume, fmt.Sprintf("there is no cluster volume in group %s", group)}
	for _, id := range ids {
		why := d.obstacle(d.volumes[id], m.ReadOnly, n, chosen)
		if why == nil {
			return id, nil
		}
		if why.kind >= no.kind {
			no = why
		}
	}
	return "", no
}

// obstacle returns what prevents another task on a node from using a volume; chosen are the volumes that the task has
// already.
func (d *clusterVolumes) obstacle(s *volumeInfo, readOnly bool, n *nodeInfo, chosen []state.VolumeUse) *obstacle {
	v := s.volume
	no := func(kind int, format string, args ...any) *obstacle {
		return &obstacle{kind, "volume " + v.Spec.Name + " " + fmt.Sprintf(format, args...)}
	}
	switch a := v.Spec.Availability; {
	case v.PendingDelete:
		return no(noVolume, "is being removed")
	case a != "" && a != volume.AvailabilityActive:
		return no(notActive, "has availability %s", a)
	case v.Info == nil && v.Problem != "":
		return no(notMade, "could not be created yet: %s", v.Problem)
	case v.Info == nil:
		return no(notMade, "is being created")
	}
	plugin := csiPlugin(n.node, v.Spec.Driver)
	if plugin == nil {
		return no(noPlugin, "needs the CSI plugin %s, which the node does not have", v.Spec.Driver)
	}
	if !reaches(v.Info.AccessibleTopology, plugin.AccessibleTopology) {
		return no(outOfReach, "cannot be reached from where the node is")
	}
	mode := v.Spec.AccessMode
	if mode == nil {
		mode = &volume.AccessMode{}
	}
	if mode.Sharing == volume.SharingReadOnly && !readOnly {
		return no(onlyRead, "is only for reading: mount it with readonly")
	}
	others := len(s.uses)
	writer := false
	for _, id := range sorted(s.uses) {
		u := s.uses[id]
		if v.OneNode() && u.node != n.id {
			return no(inUse, "is on another node, with task %s", id)
		}
		writer = writer || u.writes
	}
	for _, u := range chosen {
		if u.ID == v.ID {
			others++
			writer = writer || !u.ReadOnly
		}
	}
	switch {
	case others > 0 && (mode.Sharing == volume.SharingNone || mode.Sharing == ""):
		return no(inUse, "is for one task at a time")
	case writer && !readOnly && mode.Sharing == volume.SharingOneWriter:
		return no(inUse, "has a task that writes to it")
	}
	if limit := plugin.MaxVolumesPerNode; limit > 0 && !s.on(n.id) && d.count(v, n.id, chosen) > int(limit) {
		return no(tooMany, "does not fit: the plugin %s takes %d volumes on the node", v.Spec.Driver, limit)
	}
	return nil
}

func (s *volumeInfo) on(node string) bool {
	for _, u := range s.uses {
		if u.node == node {
			return true
		}
	}
	return false
}

// count returns how many volumes of v's plugin are in use on a node if a task there gets v, in addition to those chosen
// for it.
func (d *clusterVolumes) count(v *state.ClusterVolume, node string, chosen []state.VolumeUse) (n int) {
	for id, s := range d.volumes {
		has := id == v.ID || s.on(node) ||
			slices.ContainsFunc(chosen, func(u state.VolumeUse) bool { return u.ID == id })
		if has && s.volume != nil && pluginName(s.volume.Spec.Driver) == pluginName(v.Spec.Driver) {
			n++
		}
	}
	return n
}

// pluginName returns a plugin's name for comparisons: Docker adds a tag.
func pluginName(name string) string { return strings.TrimSuffix(name, ":latest") }

// csiPlugin returns a node's CSI plugin with this name, or nil.
func csiPlugin(n *state.Node, name string) *swarm.NodeCSIInfo {
	for i := range n.Description.CSIInfo {
		if p := &n.Description.CSIInfo[i]; pluginName(p.PluginName) == pluginName(name) {
			return p
		}
	}
	return nil
}

// reaches reports whether a node is in one of a volume's topologies. A volume without topologies is accessible
// everywhere.
func reaches(volumes []volume.Topology, node *swarm.Topology) bool {
	if len(volumes) == 0 {
		return true
	}
	return node != nil && slices.ContainsFunc(volumes, func(t volume.Topology) bool {
		for k, v := range t.Segments {
			if node.Segments[k] != v {
				return false
			}
		}
		return true
	})
}

// The messages for tasks whose volume is drained.
const (
	drainedMessage = "task rejected by volume enforcer"
	drainedErr     = "a volume of the task is drained"
)

var volumeReasons = &filterReasons{
	parts: func(*revisionInfo) []reason.Message { return markEach(reason.Public, obstacles...) },
	lacks: func(j *filterRun, n *nodeInfo) uint64 {
		if _, no := j.r.clusterVolumes.choose(j.r.mounts, n); no != nil {
			return 1 << no.kind
		}
		return 0
	},
}
