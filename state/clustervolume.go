package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
)

// ClusterVolume is storage that a CSI plugin creates, and that tasks can use on any node to which it can be published.
type ClusterVolume struct {
	ID string `json:"ID"`
	Header
	Spec VolumeSpec `json:"Spec"`
	// Info is the plugin's description of the volume; nil until it has created it.
	Info *volume.Info `json:"Info,omitempty"`
	// Published is the volume's state on each node that needs it, or no longer does, by node ID.
	Published []VolumePlace `json:"Published,omitempty"`
	// PendingDelete: removed by the user. It keeps its name until the plugin has deleted it, because plugins identify
	// volumes by name.
	PendingDelete bool `json:"PendingDelete,omitempty"`
	// Forced: it is removed even when its plugin, or a node that has it, does not answer.
	Forced bool `json:"Forced,omitempty"`
	// Problem is why the leader cannot continue with the volume at present.
	Problem string `json:"Problem,omitempty"`
}

// VolumePlace is a cluster volume on one node.
type VolumePlace struct {
	volume.PublishStatus
	// Host is the plugin's ID of the node; empty when it needs none.
	Host string `json:"Host,omitempty"`
}

// VolumeSpec is what the user wants of a cluster volume.
type VolumeSpec struct {
	swarm.Annotations
	// Driver is the name of the CSI plugin, Options are its own.
	Driver  string            `json:"Driver"`
	Options map[string]string `json:"Options,omitempty"`
	volume.ClusterVolumeSpec
}

// VolumeUse is a task's mount with the cluster volume that the scheduler chose for it.
type VolumeUse struct {
	// ID is that of the volume.
	ID string `json:"ID"`
	// Source and Target are those of the mount in the container's spec.
	Source   string `json:"Source"`
	Target   string `json:"Target"`
	ReadOnly bool   `json:"ReadOnly,omitempty"`
}

// VolumeGrant is what a node needs to mount a cluster volume for a task.
type VolumeGrant struct {
	// Wait is why the node cannot have the volume yet; the other fields are empty then.
	Wait string `json:"Wait,omitempty"`
	Name string `json:"Name,omitempty"`
	// Driver is the CSI plugin that VolumeID, both contexts and the secrets are for.
	Driver         string             `json:"Driver,omitempty"`
	VolumeID       string             `json:"VolumeID,omitempty"`
	AccessMode     *volume.AccessMode `json:"AccessMode,omitempty"`
	VolumeContext  map[string]string  `json:"VolumeContext,omitempty"`
	PublishContext map[string]string  `json:"PublishContext,omitempty"`
	Secrets        map[string]string  `json:"Secrets,omitempty"`
}

// GroupPrefix begins the source of a mount that takes any volume of a group.
const GroupPrefix = "group:"

// OneNode reports whether the volume can be on only one node at a time.
func (c *ClusterVolume) OneNode() bool {
	return c.Spec.AccessMode == nil || c.Spec.AccessMode.Scope != volume.ScopeMultiNode
}

// On is the volume's state on a node, nil where it is not.
func (c *ClusterVolume) On(nodeID string) *VolumePlace {
	if i, found := c.place(nodeID); found {
		return &c.Published[i]
	}
	return nil
}

// SetOn changes the volume's state on a node; without a state it is no longer there. c must be the caller's own.
func (c *ClusterVolume) SetOn(s VolumePlace) {
	i, found := c.place(s.NodeID)
	switch {
	case s.State == "" && found:
		c.Published = slices.Delete(c.Published, i, i+1)
	case s.State == "":
	case found:
		c.Published[i] = s
	default:
		c.Published = slices.Insert(c.Published, i, s)
	}
}

func (c *ClusterVolume) place(nodeID string) (int, bool) {
	return slices.BinarySearchFunc(c.Published, nodeID,
		func(s VolumePlace, id string) int { return strings.Compare(s.NodeID, id) })
}

// ClusterVolume finds a cluster volume by ID, also one that waits for its deletion.
func (v View) ClusterVolume(id string) *ClusterVolume { return get[*ClusterVolume](v, KindVolume, id) }

// ClusterVolumeByName finds the cluster volume that owns a name, in any case; also one that waits for its deletion.
func (v View) ClusterVolumeByName(name string) *ClusterVolume {
	return get[*ClusterVolume](v, KindVolume, v.owner(nameKey(KindVolume, name)...))
}

// ClusterVolumes lists all cluster volumes, also those that wait for their deletion.
func (v View) ClusterVolumes() []*ClusterVolume { return list[*ClusterVolume](v, KindVolume, "") }

// VolumeSecret finds a secret that a cluster volume names, by ID or name; nil if there is none.
func (v View) VolumeSecret(term string) *Secret {
	if s := v.Secret(term); s != nil {
		return s
	}
	return v.SecretByName(term)
}

// ExchangeVolumeSecret is the change that moves cluster volumes which refer to a secret by ID to another version of it.
// Volumes that refer to it by name get that version anyway.
func ExchangeVolumeSecret(v View, from, to string) (ops []Op) {
	for _, old := range v.ClusterVolumes() {
		c := old.Clone()
		for i, s := range c.Spec.Secrets {
			if s.Secret == from {
				c.Spec.Secrets[i].Secret = to
			}
		}
		if !slices.Equal(c.Spec.Secrets, old.Spec.Secrets) {
			ops = append(ops, Op{Action: Update, Object: c, Expected: old.Modified, SpecChange: true})
		}
	}
	return ops
}

// VolumeSecrets returns a cluster volume's secrets in the form that its plugin gets. The error names a secret that does
// not exist.
func (v View) VolumeSecrets(c *ClusterVolume) (map[string]string, error) {
	if len(c.Spec.Secrets) == 0 {
		return nil, nil
	}
	out := make(map[string]string, len(c.Spec.Secrets))
	for _, s := range c.Spec.Secrets {
		found := v.VolumeSecret(s.Secret)
		if found == nil {
			return nil, fmt.Errorf("secret %s of volume %s does not exist", s.Secret, c.Spec.Name)
		}
		out[s.Key] = string(found.Spec.Data)
	}
	return out, nil
}
