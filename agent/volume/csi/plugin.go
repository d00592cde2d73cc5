package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/docker/docker/api/types/volume"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/meshswarm/meshswarm/state/reason"
)

const (
	// infoTimeout is how long a plugin may take to describe itself.
	infoTimeout = 10 * time.Second
	// workTimeout is how long it may take for a step with storage. Longer work continues in the plugin, and the call is
	// repeated.
	workTimeout = 2 * time.Minute
	// maxMessage bounds an answer, in bytes.
	maxMessage = 1 << 20
	// maxText bounds IDs and errors, in bytes; maxContext the keys and values of a context together. CSI allows 128 and
	// 4096.
	maxText    = 512
	maxContext = 16 << 10
)

// Plugin is a CSI plugin that was found on this machine.
type Plugin struct {
	// Name is the driver name of its volumes (--driver).
	Name   string
	Socket string
	// Dir is the plugin's own path to the directory where it mounts volumes. Host is the machine's path to the same
	// directory. HostPublished is the machine's path to Dir/published, which tasks get; it may be outside of Host.
	Dir, Host, HostPublished string
	// Controller and Node report which of CSI's services it has. A plugin behind a socket in the node's directory may
	// have both.
	Controller, Node bool
}

// connection is a connection to a plugin.
type connection = grpc.ClientConnInterface

// call connects to the plugin and calls do, within a time limit. what describes the operation in errors.
func (p Plugin) call(
	ctx context.Context, limit time.Duration, what string, do func(context.Context, connection) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := grpc.NewClient("unix:"+p.Socket,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)),
		grpc.WithAuthority("localhost"),
		grpc.WithNoProxy(),
	)
	if err != nil {
		return fmt.Errorf("CSI plugin %s: %w", p.Name, err)
	}
	defer conn.Close()
	if err := do(ctx, conn); err != nil {
		text := reason.Clip(status.Convert(err).Message(), maxText)
		return &Error{Plugin: p.Name, What: what, Code: status.Code(err), text: text}
	}
	return nil
}

// Error is a plugin's answer with an error, or the reason why there is no answer.
type Error struct {
	Plugin, What string
	Code         codes.Code
	text         string
}

func (e *Error) Error() string {
	switch e.Code {
	case codes.Unavailable:
		return fmt.Sprintf("CSI plugin %s does not answer: %s", e.Plugin, e.text)
	case codes.DeadlineExceeded:
		return fmt.Sprintf("CSI plugin %s takes too long to %s", e.Plugin, e.What)
	}
	return fmt.Sprintf("CSI plugin %s: %s: %s", e.Plugin, e.What, e.text)
}

// Temporary reports whether the same call may succeed later without a change by a user.
func (e *Error) Temporary() bool {
	switch e.Code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Aborted, codes.Canceled, codes.ResourceExhausted:
		return true
	}
	return false
}

// isCode reports whether err is a plugin's answer with one of these codes.
func isCode(err error, list ...codes.Code) bool {
	var e *Error
	return errors.As(err, &e) && slices.Contains(list, e.Code)
}

// driverName returns a plugin's name without Docker's default tag, for comparisons.
func driverName(name string) string { return strings.TrimSuffix(name, ":latest") }

// checkContext rejects a volume's context that is too large to be stored.
func checkContext(plugin string, m map[string]string) error {
	n := 0
	for k, v := range m {
		n += len(k) + len(v)
	}
	if n > maxContext {
		return fmt.Errorf("CSI plugin %s says %d bytes about a volume, more than %d", plugin, n, maxContext)
	}
	return nil
}

// capabilities are what a plugin's controller service can do: create and delete volumes, attach them to nodes. A plugin
// without that service has none.
type capabilities struct{ create, attach bool }

func controllerCapabilities(ctx context.Context, conn connection) (out capabilities, err error) {
	plugin, err := spec.NewIdentityClient(conn).GetPluginCapabilities(ctx, &spec.GetPluginCapabilitiesRequest{})
	if err != nil {
		return out, err
	}
	if !slices.ContainsFunc(plugin.Capabilities, func(c *spec.PluginCapability) bool {
		return c.GetService().GetType() == spec.PluginCapability_Service_CONTROLLER_SERVICE
	}) {
		return out, nil
	}
	got, err := spec.NewControllerClient(conn).ControllerGetCapabilities(ctx, &spec.ControllerGetCapabilitiesRequest{})
	if err != nil {
		return out, err
	}
	for _, c := range got.Capabilities {
		switch c.GetRpc().GetType() {
		case spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME:
			out.create = true
		case spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME:
			out.attach = true
		}
	}
	return out, nil
}

// capability converts a volume's access mode to CSI's form.
func capability(a *volume.AccessMode) *spec.VolumeCapability {
	a = cmp.Or(a, &volume.AccessMode{})
	out := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: accessMode(a)}}
	if a.BlockVolume != nil {
		out.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
		return out
	}
	mount := &spec.VolumeCapability_MountVolume{}
	if m := a.MountVolume; m != nil {
		mount.FsType, mount.MountFlags = m.FsType, m.MountFlags
	}
	out.AccessType = &spec.VolumeCapability_Mount{Mount: mount}
	return out
}

// accessMode converts only what concerns nodes: CSI limits the nodes that have a volume, and the scheduler the tasks.
func accessMode(a *volume.AccessMode) spec.VolumeCapability_AccessMode_Mode {
	switch many := a.Scope == volume.ScopeMultiNode; {
	case many && a.Sharing == volume.SharingReadOnly:
		return spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	case many && a.Sharing == volume.SharingAll:
		return spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	case many:
		return spec.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER
	case a.Sharing == volume.SharingReadOnly:
		return spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY
	}
	return spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
}

// requirements converts where a volume must be accessible; nil: anywhere.
func requirements(r *volume.TopologyRequirement) *spec.TopologyRequirement {
	if r == nil || len(r.Requisite)+len(r.Preferred) == 0 {
		return nil
	}
	return &spec.TopologyRequirement{Requisite: topologies(r.Requisite), Preferred: topologies(r.Preferred)}
}

func topologies(list []volume.Topology) []*spec.Topology {
	var out []*spec.Topology
	for _, t := range list {
		out = append(out, &spec.Topology{Segments: t.Segments})
	}
	return out
}

func capacity(r *volume.CapacityRange) *spec.CapacityRange {
	if r == nil || (r.RequiredBytes == 0 && r.LimitBytes == 0) {
		return nil
	}
	return &spec.CapacityRange{RequiredBytes: r.RequiredBytes, LimitBytes: r.LimitBytes}
}
