package csi

import (
	"cmp"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/docker/docker/api/types/volume"
)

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
	if r == nil || r.RequiredBytes == 0 && r.LimitBytes == 0 {
		return nil
	}
	return &spec.CapacityRange{RequiredBytes: r.RequiredBytes, LimitBytes: r.LimitBytes}
}
