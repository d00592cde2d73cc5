package volume

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/cli/opts"
	"github.com/docker/docker/api/types/volume"
	"github.com/docker/docker/client"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
)

// clusterVolume are the flags of volume create for cluster volumes only. They are Docker's.
type clusterVolume struct {
	group, scope, sharing, kind, availability string
	required, limit                           opts.MemBytes
	secrets                                   *opts.MapOpts
	requisite, preferred                      opts.ListOpts
}

func newClusterVolume() *clusterVolume {
	return &clusterVolume{
		scope: "single", sharing: "none", kind: "block", availability: "active", secrets: opts.NewMapOpts(nil, nil),
		requisite: opts.NewListOpts(nil), preferred: opts.NewListOpts(nil),
	}
}

func (v *clusterVolume) flags() []cli.Flag {
	return []cli.Flag{
		flags.String(&v.availability, "availability",
			`Cluster volume: whether tasks get it ("active", "pause", "drain")`),
		flags.String(&v.group, "group", "Cluster volume: group (tasks can mount any volume of a group)"),
		flags.Var(&v.limit, "limit-bytes", "Cluster volume: maximum size"),
		flags.Var(&v.required, "required-bytes", "Cluster volume: minimum size"),
		flags.String(&v.scope, "scope", `Cluster volume: on how many nodes at a time ("single", "multi")`),
		flags.Var(v.secrets, "secret", "Cluster volume: secret for the CSI plugin (KEY=SECRET)"),
		flags.String(&v.sharing, "sharing",
			`Cluster volume: what several tasks may do ("none", "readonly", "onewriter", "all")`),
		flags.List(&v.preferred, "topology-preferred", "Cluster volume: where it should be (SEGMENT=VALUE[,...])"),
		flags.List(&v.requisite, "topology-required", "Cluster volume: where it has to be reached from "+
			"(SEGMENT=VALUE[,...])"),
		flags.String(&v.kind, "type", `Cluster volume: how tasks see it ("mount", "block")`),
	}
}

// given reports whether a flag makes the volume a cluster volume.
func (v *clusterVolume) given(c *cli.Context) bool {
	return slices.ContainsFunc(v.flags(), func(f cli.Flag) bool { return c.IsSet(f.Names()[0]) })
}

func (v *clusterVolume) spec() (*volume.ClusterVolumeSpec, error) {
	out := &volume.ClusterVolumeSpec{
		Group: v.group, Availability: volume.Availability(v.availability),
		AccessMode:    &volume.AccessMode{Scope: volume.Scope(v.scope), Sharing: volume.SharingMode(v.sharing)},
		CapacityRange: &volume.CapacityRange{RequiredBytes: v.required.Value(), LimitBytes: v.limit.Value()},
	}
	switch v.kind {
	case "mount":
		out.AccessMode.MountVolume = &volume.TypeMount{}
	case "block":
		out.AccessMode.BlockVolume = &volume.TypeBlock{}
	default:
		return nil, fmt.Errorf("invalid --type %q: use mount or block", v.kind)
	}
	secrets := v.secrets.GetAll()
	for _, key := range slices.Sorted(maps.Keys(secrets)) {
		out.Secrets = append(out.Secrets, volume.Secret{Key: key, Secret: secrets[key]})
	}
	topology := &volume.TopologyRequirement{}
	for _, t := range []struct {
		list []string
		into *[]volume.Topology
	}{{v.requisite.GetSlice(), &topology.Requisite}, {v.preferred.GetSlice(), &topology.Preferred}} {
		for _, text := range t.list {
			segments := map[string]string{}
			for part := range strings.SplitSeq(text, ",") {
				k, value, ok := strings.Cut(part, "=")
				if !ok || k == "" {
					return nil, fmt.Errorf("invalid topology %q: write SEGMENT=VALUE, several with commas", text)
				}
				segments[k] = value
			}
			*t.into = append(*t.into, volume.Topology{Segments: segments})
		}
	}
	if len(topology.Requisite)+len(topology.Preferred) > 0 {
		out.AccessibilityRequirements = topology
	}
	return out, nil
}

func updateCommand(p *command.Program) *cli.Command {
	availability := "active"
	return &cli.Command{
		Name: "update", Usage: "Change a cluster volume's availability", ArgsUsage: "VOLUME",
		Description: "With pause, no further tasks get the volume. With drain, the tasks that use it are stopped, too.",
		Flags: []cli.Flag{flags.String(&availability, "availability",
			`Cluster volume: whether tasks get it ("active", "pause", "drain")`)},
		Action: p.OnNode(1, func(c *cli.Context, node *client.Client) error {
			if err := command.MaxArgs(c, 1); err != nil {
				return err
			}
			have, err := node.VolumeInspect(c.Context, c.Args().First())
			if err != nil {
				return err
			}
			if have.ClusterVolume == nil {
				return errors.New("can only update cluster volumes")
			}
			if c.IsSet("availability") {
				have.ClusterVolume.Spec.Availability = volume.Availability(availability)
			}
			return node.VolumeUpdate(c.Context, have.ClusterVolume.ID, have.ClusterVolume.Version,
				volume.UpdateOptions{Spec: &have.ClusterVolume.Spec})
		}),
	}
}

const clusterTable = "table {{.Name}}\t{{.Group}}\t{{.Driver}}\t{{.Availability}}\t{{.Status}}\t{{.Node}}"

func (r *volumeRow) Group() string {
	if r.v.ClusterVolume == nil {
		return "N/A"
	}
	return r.v.ClusterVolume.Spec.Group
}

func (r *volumeRow) Availability() string {
	if r.v.ClusterVolume == nil {
		return "N/A"
	}
	return string(r.v.ClusterVolume.Spec.Availability)
}

// Status is Docker's word for the state of a cluster volume, or the volume's problem.
func (r *volumeRow) Status() string {
	v := r.v.ClusterVolume
	if v == nil {
		return "N/A"
	}
	if problem, ok := r.v.Volume.Status["Problem"].(string); ok {
		return problem
	}
	switch {
	case r.v.Volume.Status["Removed"] == true:
		return "being removed"
	case v.Info == nil || v.Info.VolumeID == "":
		return "pending creation"
	case slices.ContainsFunc(v.PublishStatus,
		func(p *volume.PublishStatus) bool { return p.State == volume.StatePublished }):
		nodes := len(v.PublishStatus)
		return fmt.Sprintf("in use (%d %s)", nodes, output.Plural(nodes, "node"))
	}
	return "created"
}
