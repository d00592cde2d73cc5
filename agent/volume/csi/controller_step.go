package csi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/meshswarm/meshswarm/state"
)

// step takes a cluster volume one step towards the state that its tasks need. Its result is in the store before the
// next step begins.
type step struct {
	*term
	view   state.View
	volume *state.ClusterVolume
	wanted []string // the nodes whose tasks use the volume
	// force ignores the failure of a plugin or a node, for a forced removal.
	force bool
}

// do creates the volume, detaches it from a node, attaches it to one, or deletes it. moved is false if there is nothing
// to do. What fails for one node does not keep the volume from the others.
func (s step) do(ctx context.Context) (moved bool, err error) {
	c := s.volume
	if c.Info == nil {
		return s.create(ctx)
	}
	var failed []error
	for _, p := range c.Published {
		if !c.PendingDelete && slices.Contains(s.wanted, p.NodeID) && p.State != volume.StatePendingUnpublish {
			continue
		}
		if err := s.detach(ctx, p); err != nil {
			failed = append(failed, err)
			continue
		}
		return true, nil
	}
	switch {
	case c.PendingDelete && len(c.Published) == 0:
		return true, s.remove(ctx)
	case c.PendingDelete, c.OneNode() && len(failed) > 0:
		return false, errors.Join(failed...)
	}
	for _, node := range s.wanted {
		p := c.On(node)
		isPublished := p != nil && p.State == volume.StatePublished
		if isPublished || s.view.Node(node) == nil {
			continue
		}
		if err := s.attach(ctx, node); err != nil {
			failed = append(failed, err)
			continue
		}
		return true, nil
	}
	return false, errors.Join(failed...)
}

// callController calls the controller service of the volume's plugin, which must be on this machine.
func (s step) callController(
	ctx context.Context, what string, do func(context.Context, spec.ControllerClient, capabilities) error,
) error {
	p, err := s.plugins.find(ctx, s.volume.Spec.Driver, func(p Plugin) bool { return p.Controller })
	if err != nil {
		return fmt.Errorf("%w; the manager that leads the swarm needs it", err)
	}
	return p.call(ctx, workTimeout, what, func(ctx context.Context, conn connection) error {
		can, err := controllerCapabilities(ctx, conn)
		if err != nil {
			return err
		}
		return do(ctx, spec.NewControllerClient(conn), can)
	})
}

// nothingMade are the error codes of CreateVolume which prove that no volume was created.
var nothingMade = []codes.Code{
	codes.InvalidArgument, codes.NotFound, codes.Unimplemented, codes.OutOfRange, codes.PermissionDenied,
	codes.Unauthenticated,
}

// create asks the plugin to create the volume. If possible, it does so even for a volume that a user has removed
// meanwhile: an earlier call may have created it and lost the answer, and the plugin's ID is needed to delete it.
func (s step) create(ctx context.Context) (bool, error) {
	c := s.volume
	secrets, err := s.view.VolumeSecrets(c)
	info := &volume.Info{VolumeID: c.Spec.Name}
	if err == nil {
		err = s.callController(ctx, "create the volume",
			func(ctx context.Context, client spec.ControllerClient, can capabilities) error {
				if !can.create {
					return nil // its volumes exist already, and are known by their names
				}
				got, err := client.CreateVolume(ctx, &spec.CreateVolumeRequest{
					Name:                      c.Spec.Name,
					CapacityRange:             capacity(c.Spec.CapacityRange),
					VolumeCapabilities:        []*spec.VolumeCapability{capability(c.Spec.AccessMode)},
					Parameters:                c.Spec.Options,
					Secrets:                   secrets,
					AccessibilityRequirements: requirements(c.Spec.AccessibilityRequirements),
				})
				if err != nil {
					return err
				}
				info, err = volumeInfo(got.Volume)
				return err
			})
	}
	switch {
	case err == nil:
	case c.PendingDelete && s.mayForget(err):
		return true, s.forget(ctx)
	default:
		return false, err
	}
	s.log.Info("volume was created", "volume", c.Spec.Name, "id", c.ID)
	return true, s.change(ctx, c.ID, func(c *state.ClusterVolume) bool {
		c.Info = info
		return true
	})
}

// mayForget reports whether the record of a deleted volume may go after its creation has failed with err.
func (s step) mayForget(err error) bool {
	return s.force || errors.Is(err, errNoPlugin) || isCode(err, nothingMade...)
}

// volumeInfo checks a plugin's description of a volume that it has created.
func volumeInfo(v *spec.Volume) (*volume.Info, error) {
	if v == nil || v.VolumeId == "" || len(v.VolumeId) > maxText {
		return nil, status.Error(codes.Internal, "it does not say how it calls the volume")
	}
	size := 0
	for k, value := range v.VolumeContext {
		size += len(k) + len(value)
	}
	out := &volume.Info{CapacityBytes: v.CapacityBytes, VolumeContext: v.VolumeContext, VolumeID: v.VolumeId}
	for _, t := range v.AccessibleTopology {
		for k, value := range t.GetSegments() {
			size += len(k) + len(value)
		}
		out.AccessibleTopology = append(out.AccessibleTopology, volume.Topology{Segments: t.GetSegments()})
	}
	if size > maxContext {
		return nil, status.Errorf(codes.Internal, "it says %d bytes about the volume, more than %d", size, maxContext)
	}
	return out, nil
}

// set records the volume's state on a node.
func (s step) set(ctx context.Context, p state.VolumePlace, to volume.PublishState) error {
	p.State = to
	return s.change(ctx, s.volume.ID, func(c *state.ClusterVolume) bool {
		c.SetOn(p)
		return true
	})
}

// attach attaches the volume to a node, which may then mount it. In CSI's words, the controller publishes it.
func (s step) attach(ctx context.Context, node string) error {
	c := s.volume
	p := state.VolumePlace{NodeID: node}
	if old := c.On(node); old != nil {
		p = *old
	}
	if p.State == volume.StatePendingNodeUnpublish {
		return s.set(ctx, p, volume.StatePublished) // it was about to be detached, and is still attached
	}
	n := s.view.Node(node)
	driver := driverName(c.Spec.Driver)
	for _, plugin := range n.Description.CSIInfo {
		if plugin.PluginName == driver {
			p.Host = plugin.NodeID
			break
		}
	}
	secrets, err := s.view.VolumeSecrets(c)
	if err != nil {
		return err
	}
	if p.State == "" {
		return s.set(ctx, p, volume.StatePending)
	}
	err = s.callController(ctx, "attach the volume to a node",
		func(ctx context.Context, client spec.ControllerClient, can capabilities) error {
			if !can.attach {
				return nil
			}
			got, err := client.ControllerPublishVolume(ctx, &spec.ControllerPublishVolumeRequest{
				VolumeId:         c.Info.VolumeID,
				NodeId:           p.Host,
				VolumeCapability: capability(c.Spec.AccessMode),
				Secrets:          secrets,
				VolumeContext:    c.Info.VolumeContext,
			})
			p.PublishContext = got.GetPublishContext()
			return err
		})
	if err == nil {
		err = checkContext(c.Spec.Driver, p.PublishContext)
	}
	if err != nil {
		return err
	}
	return s.set(ctx, p, volume.StatePublished)
}

// releaseTimeout is how long a node may take to unmount a volume.
const releaseTimeout = workTimeout + 30*time.Second

// detach does the next step of detaching the volume from a node: the node unmounts it, then the plugin's controller
// unpublishes it.
func (s step) detach(ctx context.Context, p state.VolumePlace) error {
	c := s.volume
	switch p.State {
	case volume.StatePublished:
		return s.set(ctx, p, volume.StatePendingNodeUnpublish)
	case volume.StatePendingNodeUnpublish:
		if err := s.unmount(ctx, p.NodeID); err != nil {
			return err
		}
		return s.set(ctx, p, volume.StatePendingUnpublish)
	}
	secrets, err := s.view.VolumeSecrets(c)
	if err == nil {
		err = s.callController(ctx, "detach the volume from a node",
			func(ctx context.Context, client spec.ControllerClient, can capabilities) error {
				if !can.attach {
					return nil
				}
				_, err := client.ControllerUnpublishVolume(ctx, &spec.ControllerUnpublishVolumeRequest{
					VolumeId: c.Info.VolumeID,
					NodeId:   p.Host,
					Secrets:  secrets,
				})
				return err
			})
	}
	if err != nil && !isCode(err, codes.NotFound) && !s.force {
		return err
	}
	return s.set(ctx, p, "")
}

// unmount asks a node to unmount the volume. A forced removal skips a node that is down, and one whose plugin fails. It
// never skips a task that may still write to the volume: that task was ordered to stop, and the volume stays until its
// container has stopped. The task's state in the store may be ahead of the container.
func (s step) unmount(ctx context.Context, node string) error {
	n := s.view.Node(node)
	if n == nil {
		return nil // removed from the swarm
	}
	if n.Status.State == swarm.NodeStateDown {
		if s.volume.Forced {
			return nil
		}
		return fmt.Errorf("node %s has the volume and is down: it gives it back when it returns, or is removed from "+
			"the swarm", n.Name())
	}
	ctx, cancel := context.WithTimeout(ctx, releaseTimeout)
	defer cancel()
	users, err := s.term.release(ctx, n.ID, s.volume.ID)
	if len(users) > 0 {
		return fmt.Errorf("node %s: %w", n.Name(), &inUseError{users})
	}
	if err != nil && !s.force {
		return fmt.Errorf("node %s: %w", n.Name(), err)
	}
	return nil
}

// remove asks the plugin to delete the volume, and then deletes it from the store.
func (s step) remove(ctx context.Context) error {
	c := s.volume
	secrets, err := s.view.VolumeSecrets(c)
	if err == nil {
		err = s.callController(ctx, "delete the volume",
			func(ctx context.Context, client spec.ControllerClient, can capabilities) error {
				if !can.create {
					return nil
				}
				_, err := client.DeleteVolume(ctx,
					&spec.DeleteVolumeRequest{VolumeId: c.Info.VolumeID, Secrets: secrets})
				return err
			})
	}
	if err != nil && !isCode(err, codes.NotFound) && !s.force {
		return err
	}
	if err != nil {
		s.log.Warn("volume was removed by force: its storage may still exist", "volume", c.Spec.Name, "err", err)
	}
	return s.forget(ctx)
}

// forget deletes the volume from the store.
func (s step) forget(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := s.propose(ctx,
		state.Batch{Time: time.Now(), Ops: []state.Op{{Action: state.Delete, Object: s.volume}}})
	if err != nil && !errors.Is(err, state.ErrNotFound) {
		return fmt.Errorf("forget a volume: %w", err)
	}
	return nil
}
