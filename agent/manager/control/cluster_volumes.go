package control

import (
	"errors"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/manager/validate"
	"github.com/meshswarm/meshswarm/state"
)

// ToVolume returns a cluster volume as Docker shows it.
func ToVolume(c *state.ClusterVolume) *volume.Volume {
	out := &volume.ClusterVolume{ID: c.ID, Meta: c.Meta, Spec: c.Spec.ClusterVolumeSpec, Info: c.Info}
	for _, p := range c.Published {
		out.PublishStatus = append(out.PublishStatus, &p.PublishStatus)
	}
	v := &volume.Volume{
		ClusterVolume: out,
		CreatedAt:     c.CreatedAt.String(),
		Driver:        c.Spec.Driver,
		Labels:        validate.Labels(c.Spec.Labels),
		Name:          c.Spec.Name,
		Options:       c.Spec.Options,
		Scope:         "global",
	}
	if c.Problem != "" {
		v.Status = map[string]any{"Problem": c.Problem}
	}
	if c.PendingDelete {
		if v.Status == nil {
			v.Status = map[string]any{}
		}
		v.Status["Removed"] = true
	}
	return v
}

// FindClusterVolume finds a cluster volume by its ID, name or a prefix of its ID.
func FindClusterVolume(v state.View, term string) (*state.ClusterVolume, error) {
	if c := v.ClusterVolume(term); c != nil {
		return c, nil
	}
	if c := v.ClusterVolumeByName(term); c != nil && c.Spec.Name == term {
		return c, nil
	}
	return unique("volume", term, byPrefix(v, state.KindVolume, term, all[*state.ClusterVolume]))
}

// MatchVolume applies Docker's volume filters. A volume that is published on no node is dangling.
func MatchVolume(f filters.Args, c *state.ClusterVolume) bool {
	dangling, err := f.GetBoolOrDefault("dangling", false)
	if err != nil {
		return false
	}
	if f.Contains("dangling") && dangling != (len(c.Published) == 0) {
		return false
	}
	return matchVolumeSpec(f, c.Spec.Driver, c.Spec.Name, c.Spec.Labels)
}

// matchVolumeSpec applies the filters driver, name and label.
func matchVolumeSpec(f filters.Args, driver, name string, labels map[string]string) bool {
	return f.ExactMatch("driver", driver) && f.Match("name", name) && f.MatchKVList("label", labels)
}

// CreateClusterVolume stores the spec. The plugin creates the volume later; if that fails, the volume's status says
// why.
func (b *Backend) CreateClusterVolume(o volume.CreateOptions) (*volume.Volume, error) {
	spec := validate.VolumeSpec(o)
	if err := validate.Volume(&spec); err != nil {
		return nil, err
	}
	id := state.NewID()
	err := b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		if old := v.ClusterVolumeByName(spec.Name); old != nil {
			if old.PendingDelete {
				return nil, apierr.Conflict("volume %s is still being removed", spec.Name)
			}
			return nil, apierr.Conflict("volume %s already exists", spec.Name)
		}
		for _, s := range spec.Secrets {
			switch found := v.VolumeSecret(s.Secret); {
			case found == nil:
				return nil, apierr.Invalid("secret not found: %s", s.Secret)
			case found.Spec.Driver != nil:
				return nil, apierr.Invalid("secret %s comes from a driver, which provides it only to tasks: a volume "+
					"needs a secret that the swarm stores", s.Secret)
			}
		}
		return []state.Op{{Action: state.Create, Object: &state.ClusterVolume{ID: id, Spec: spec}}}, nil
	})
	if err != nil {
		return nil, err
	}
	_, v, err := b.View()
	if err != nil {
		return nil, err
	}
	c := v.ClusterVolume(id)
	if c == nil {
		return nil, errors.New("the volume was removed as soon as it was created")
	}
	return ToVolume(c), nil
}

// UpdateClusterVolume changes the availability. Nothing else can be changed.
func (b *Backend) UpdateClusterVolume(term string, version uint64, spec *volume.ClusterVolumeSpec) error {
	return change(b, FindClusterVolume, term, func(v state.View, old *state.ClusterVolume) ([]state.Op, error) {
		if old.Version.Index != version {
			return nil, outOfSequence()
		}
		if spec == nil || spec.Availability == "" {
			return nil, nil
		}
		if err := validate.Availability(&spec.Availability); err != nil {
			return nil, err
		}
		c := old.Clone()
		c.Spec.Availability = spec.Availability
		return []state.Op{specUpdateOp(c)}, nil
	})
}

// RemoveClusterVolume marks a volume that no task uses for deletion by the leader. With force, the tasks that use it
// are ended, and the leader waits only a moment for a plugin that does not answer.
func (b *Backend) RemoveClusterVolume(id string, force bool) error {
	return b.transaction(func(_ Cluster, v state.View) ([]state.Op, error) {
		old := v.ClusterVolume(id)
		if old == nil {
			return nil, nil
		}
		if len(old.Published) > 0 && !force {
			return nil, apierr.Invalid("volume %s is still in use on %s: drain it first (volume update --availability "+
				"drain %s)", old.Spec.Name, placesOf(v, old), old.Spec.Name)
		}
		c := old.Clone()
		c.PendingDelete, c.Forced = true, old.Forced || force
		return []state.Op{specUpdateOp(c)}, nil
	})
}

// placesOf names the nodes on which a volume is published.
func placesOf(v state.View, c *state.ClusterVolume) string {
	var names []string
	for _, p := range c.Published {
		if n := v.Node(p.NodeID); n != nil {
			names = append(names, n.Name())
		} else {
			names = append(names, p.NodeID)
		}
	}
	return strings.Join(names, ", ")
}

// swarmVolumesOf lists the cluster volumes for GET /meshswarm/volumes.
func swarmVolumesOf(v state.View, f filters.Args) []api.SwarmVolume {
	var out []api.SwarmVolume
	for _, c := range v.ClusterVolumes() {
		if !MatchVolume(f, c) {
			continue
		}
		x := api.SwarmVolume{Volume: *ToVolume(c), Node: placesOf(v, c)}
		for _, t := range v.Tasks() {
			if !state.Terminal(t.Status.State) &&
				slices.ContainsFunc(t.Volumes, func(u state.VolumeUse) bool { return u.ID == c.ID }) {
				x.UsedBy = append(x.UsedBy, t.Name())
			}
		}
		out = append(out, x)
	}
	return out
}

// attachments returns a task's cluster volumes.
func attachments(t *state.Task) (out []swarm.VolumeAttachment) {
	for _, u := range t.Volumes {
		out = append(out, swarm.VolumeAttachment{ID: u.ID, Source: u.Source, Target: u.Target})
	}
	return out
}
