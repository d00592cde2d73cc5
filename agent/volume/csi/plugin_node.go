package csi

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/docker/docker/api/types/swarm"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/meshswarm/meshswarm/state"
)

// describe gets what a plugin's node service says about its node.
func (p Plugin) describe(ctx context.Context) (out swarm.NodeCSIInfo, err error) {
	err = p.call(ctx, infoTimeout, "describe the node", func(ctx context.Context, conn connection) error {
		ready, err := spec.NewIdentityClient(conn).Probe(ctx, &spec.ProbeRequest{})
		if err != nil {
			return err
		}
		if ready.Ready != nil && !ready.Ready.Value {
			return status.Error(codes.FailedPrecondition, "it is not ready")
		}
		info, err := spec.NewNodeClient(conn).NodeGetInfo(ctx, &spec.NodeGetInfoRequest{})
		if err != nil {
			return err
		}
		// Managers reject a node's whole description if a text in it is too long or contains a control character. The
		// node would then get no tasks.
		texts := []string{info.NodeId}
		for k, v := range info.AccessibleTopology.GetSegments() {
			texts = append(texts, k, v)
		}
		for _, t := range texts {
			if len(t) > maxText || strings.ContainsFunc(t, unicode.IsControl) {
				return status.Errorf(codes.Internal,
					"it says %.60q of the node: more than %d bytes, or a control character", t, maxText)
			}
		}
		out = swarm.NodeCSIInfo{PluginName: p.Name, NodeID: info.NodeId, MaxVolumesPerNode: info.MaxVolumesPerNode}
		if t := info.AccessibleTopology; t != nil {
			out.AccessibleTopology = &swarm.Topology{Segments: t.Segments}
			return checkContext(p.Name, t.Segments)
		}
		return nil
	})
	return out, err
}

// stages reports whether the plugin needs volumes to be staged on a node before they are published there.
func stages(ctx context.Context, conn connection) (bool, error) {
	got, err := spec.NewNodeClient(conn).NodeGetCapabilities(ctx, &spec.NodeGetCapabilitiesRequest{})
	if err != nil {
		return false, err
	}
	for _, c := range got.Capabilities {
		if c.GetRpc().GetType() == spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME {
			return true, nil
		}
	}
	return false, nil
}

// staged and published return a volume's staging and target paths below dir: p.Dir for the plugin's view, or p.Host for
// the machine's. onHost returns the machine's path to the published volume.
func (p Plugin) staged(dir, id string) string    { return filepath.Join(dir, "staged", id) }
func (p Plugin) published(dir, id string) string { return filepath.Join(dir, "published", id) }
func (p Plugin) onHost(id string) string         { return filepath.Join(p.HostPublished, id) }

// mount stages and publishes a volume. Both may be repeated.
func (p Plugin) mount(ctx context.Context, id string, g state.VolumeGrant) error {
	// CSI requires that the directory for staging exists, and the parent of the one for publishing. This account may be
	// unable to make those inside of an engine's plugin: then they are left to the plugin.
	managedByEngine := p.Host != p.Dir
	for _, dir := range []string{p.staged(p.Host, id), filepath.Dir(p.onHost(id))} {
		if err := os.MkdirAll(dir, 0o700); err != nil && !managedByEngine {
			return fmt.Errorf("create a directory for CSI plugin %s: %w", p.Name, err)
		}
	}
	return p.call(ctx, workTimeout, "mount the volume", func(ctx context.Context, conn connection) error {
		stage, err := stages(ctx, conn)
		if err != nil {
			return err
		}
		node, staging := spec.NewNodeClient(conn), ""
		if stage {
			staging = p.staged(p.Dir, id)
			if _, err := node.NodeStageVolume(ctx, &spec.NodeStageVolumeRequest{
				VolumeId:          g.VolumeID,
				PublishContext:    g.PublishContext,
				StagingTargetPath: staging,
				VolumeCapability:  capability(g.AccessMode),
				Secrets:           g.Secrets,
				VolumeContext:     g.VolumeContext,
			}); err != nil {
				return err
			}
		}
		_, err = node.NodePublishVolume(ctx, &spec.NodePublishVolumeRequest{
			VolumeId:          g.VolumeID,
			PublishContext:    g.PublishContext,
			StagingTargetPath: staging,
			TargetPath:        p.published(p.Dir, id),
			VolumeCapability:  capability(g.AccessMode),
			Secrets:           g.Secrets,
			VolumeContext:     g.VolumeContext,
		})
		return err
	})
}

// unmount unpublishes and unstages a volume; it need not be mounted. The directories are removed only if they are
// empty: whatever is in them may be the volume's data.
func (p Plugin) unmount(ctx context.Context, id, volumeID string) error {
	err := p.call(ctx, workTimeout, "unmount the volume", func(ctx context.Context, conn connection) error {
		node := spec.NewNodeClient(conn)
		_, err := node.NodeUnpublishVolume(ctx,
			&spec.NodeUnpublishVolumeRequest{VolumeId: volumeID, TargetPath: p.published(p.Dir, id)})
		if err != nil && status.Code(err) != codes.NotFound { // a volume that was never published may still be staged
			return err
		}
		stage, err := stages(ctx, conn)
		if err != nil || !stage {
			return err
		}
		_, err = node.NodeUnstageVolume(ctx,
			&spec.NodeUnstageVolumeRequest{VolumeId: volumeID, StagingTargetPath: p.staged(p.Dir, id)})
		return err
	})
	if err != nil && !isCode(err, codes.NotFound) {
		return err
	}
	_, _ = os.Remove(p.staged(p.Host, id)), os.Remove(p.onHost(id))
	return nil
}
