// Package csitest has a CSI plugin for tests that needs no privileges: a volume is a directory, and mounted as a link
// to it.
package csitest

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Storage is what the plugins of all nodes share. It is safe for concurrent use.
type Storage struct {
	// Dir has a directory for each volume.
	Dir string

	mu       sync.Mutex
	attached map[string]map[string]bool // nodes, by volume
	fail     map[string]error
	calls    []string
}

// New returns storage with its volumes in a directory.
func New(dir string) *Storage {
	return &Storage{Dir: dir, attached: map[string]map[string]bool{}, fail: map[string]error{}}
}

// Fail makes a call ("CreateVolume") fail from now on; with nil it works again.
func (s *Storage) Fail(call string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail[call] = err
}

// Calls lists the successful calls, as "CALL VOLUME NODE".
func (s *Storage) Calls() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.calls...)
}

// Attached reports whether a volume is attached to a node.
func (s *Storage) Attached(volume, node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.attached[volume][node]
}

// call records a call, or returns the error that it is to have. mu is held.
func (s *Storage) call(name, volume, node string) error {
	if err := s.fail[name]; err != nil {
		return err
	}
	s.calls = append(s.calls, name+" "+volume+" "+node)
	return nil
}

// Serve runs the plugin of one node on a socket until stop is called.
func (s *Storage) Serve(socket, node string) (stop func(), err error) {
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	server := grpc.NewServer()
	p := &plugin{Storage: s, node: node}
	spec.RegisterIdentityServer(server, p)
	spec.RegisterControllerServer(server, p)
	spec.RegisterNodeServer(server, p)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(ln) // ends with Stop
	}()
	return func() {
		server.Stop()
		<-done
	}, nil
}

type plugin struct {
	spec.UnimplementedIdentityServer
	spec.UnimplementedControllerServer
	spec.UnimplementedNodeServer
	*Storage
	node string
}

// GetPluginCapabilities implements csi.IdentityServer.
func (p *plugin) GetPluginCapabilities(
	context.Context, *spec.GetPluginCapabilitiesRequest,
) (*spec.GetPluginCapabilitiesResponse, error) {
	return &spec.GetPluginCapabilitiesResponse{
		Capabilities: []*spec.PluginCapability{{Type: &spec.PluginCapability_Service_{
			Service: &spec.PluginCapability_Service{Type: spec.PluginCapability_Service_CONTROLLER_SERVICE},
		}}},
	}, nil
}

// Probe implements csi.IdentityServer.
func (p *plugin) Probe(context.Context, *spec.ProbeRequest) (*spec.ProbeResponse, error) {
	return &spec.ProbeResponse{}, nil
}

// ControllerGetCapabilities implements csi.ControllerServer.
func (p *plugin) ControllerGetCapabilities(
	context.Context, *spec.ControllerGetCapabilitiesRequest,
) (*spec.ControllerGetCapabilitiesResponse, error) {
	out := &spec.ControllerGetCapabilitiesResponse{}
	for _, t := range []spec.ControllerServiceCapability_RPC_Type{
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
	} {
		out.Capabilities = append(
			out.Capabilities,
			&spec.ControllerServiceCapability{Type: &spec.ControllerServiceCapability_Rpc{
				Rpc: &spec.ControllerServiceCapability_RPC{Type: t},
			}},
		)
	}
	return out, nil
}

// CreateVolume implements csi.ControllerServer.
func (p *plugin) CreateVolume(_ context.Context, r *spec.CreateVolumeRequest) (*spec.CreateVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("CreateVolume", r.Name, ""); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(p.Dir, r.Name), 0o777); err != nil {
		return nil, err
	}
	return &spec.CreateVolumeResponse{
		Volume: &spec.Volume{VolumeId: r.Name, CapacityBytes: r.GetCapacityRange().GetRequiredBytes()},
	}, nil
}

// DeleteVolume implements csi.ControllerServer.
func (p *plugin) DeleteVolume(_ context.Context, r *spec.DeleteVolumeRequest) (*spec.DeleteVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("DeleteVolume", r.VolumeId, ""); err != nil {
		return nil, err
	}
	if len(p.attached[r.VolumeId]) > 0 {
		return nil, status.Error(codes.FailedPrecondition, "a node has it")
	}
	return &spec.DeleteVolumeResponse{}, os.RemoveAll(filepath.Join(p.Dir, r.VolumeId))
}

// ControllerPublishVolume implements csi.ControllerServer. A volume for one node is refused to the second.
func (p *plugin) ControllerPublishVolume(
	_ context.Context, r *spec.ControllerPublishVolumeRequest,
) (*spec.ControllerPublishVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("ControllerPublishVolume", r.VolumeId, r.NodeId); err != nil {
		return nil, err
	}
	single := r.GetVolumeCapability().GetAccessMode().GetMode() == spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER
	if has := p.attached[r.VolumeId]; single && len(has) > 0 && !has[r.NodeId] {
		return nil, status.Error(codes.FailedPrecondition, "another node has it")
	}
	if p.attached[r.VolumeId] == nil {
		p.attached[r.VolumeId] = map[string]bool{}
	}
	p.attached[r.VolumeId][r.NodeId] = true
	return &spec.ControllerPublishVolumeResponse{PublishContext: map[string]string{"node": r.NodeId}}, nil
}

// ControllerUnpublishVolume implements csi.ControllerServer.
func (p *plugin) ControllerUnpublishVolume(
	_ context.Context, r *spec.ControllerUnpublishVolumeRequest,
) (*spec.ControllerUnpublishVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("ControllerUnpublishVolume", r.VolumeId, r.NodeId); err != nil {
		return nil, err
	}
	delete(p.attached[r.VolumeId], r.NodeId)
	return &spec.ControllerUnpublishVolumeResponse{}, nil
}

// NodeGetInfo implements csi.NodeServer.
func (p *plugin) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: p.node}, nil
}

// NodeGetCapabilities implements csi.NodeServer.
func (p *plugin) NodeGetCapabilities(
	context.Context, *spec.NodeGetCapabilitiesRequest,
) (*spec.NodeGetCapabilitiesResponse, error) {
	return &spec.NodeGetCapabilitiesResponse{
		Capabilities: []*spec.NodeServiceCapability{{Type: &spec.NodeServiceCapability_Rpc{
			Rpc: &spec.NodeServiceCapability_RPC{Type: spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME},
		}}},
	}, nil
}

// NodeStageVolume implements csi.NodeServer.
func (p *plugin) NodeStageVolume(
	_ context.Context, r *spec.NodeStageVolumeRequest,
) (*spec.NodeStageVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("NodeStageVolume", r.VolumeId, p.node); err != nil {
		return nil, err
	}
	if !p.attached[r.VolumeId][p.node] || r.PublishContext["node"] != p.node {
		return nil, status.Error(codes.FailedPrecondition, "the volume is not attached to this node")
	}
	_, err := os.Stat(r.StagingTargetPath)
	return &spec.NodeStageVolumeResponse{}, err
}

// NodeUnstageVolume implements csi.NodeServer.
func (p *plugin) NodeUnstageVolume(
	_ context.Context, r *spec.NodeUnstageVolumeRequest,
) (*spec.NodeUnstageVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return &spec.NodeUnstageVolumeResponse{}, p.call("NodeUnstageVolume", r.VolumeId, p.node)
}

// NodePublishVolume implements csi.NodeServer.
func (p *plugin) NodePublishVolume(
	_ context.Context, r *spec.NodePublishVolumeRequest,
) (*spec.NodePublishVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("NodePublishVolume", r.VolumeId, p.node); err != nil {
		return nil, err
	}
	err := os.Symlink(filepath.Join(p.Dir, r.VolumeId), r.TargetPath)
	if errors.Is(err, fs.ErrExist) {
		err = nil
	}
	return &spec.NodePublishVolumeResponse{}, err
}

// NodeUnpublishVolume implements csi.NodeServer.
func (p *plugin) NodeUnpublishVolume(
	_ context.Context, r *spec.NodeUnpublishVolumeRequest,
) (*spec.NodeUnpublishVolumeResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.call("NodeUnpublishVolume", r.VolumeId, p.node); err != nil {
		return nil, err
	}
	err := os.Remove(r.TargetPath)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return &spec.NodeUnpublishVolumeResponse{}, err
}
