package validate

import (
	"cmp"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/state"
)

const maxVolumeName = 128 // every CSI plugin accepts this length

// CheckVolume checks a new cluster volume, as CheckService does services.
func CheckVolume(o volume.CreateOptions) error {
	spec := VolumeSpec(o)
	return Volume(&spec)
}

// VolumeSpec converts the request for a cluster volume.
func VolumeSpec(o volume.CreateOptions) state.VolumeSpec {
	return state.VolumeSpec{
		Name:              o.Name,
		Labels:            Labels(o.Labels),
		Driver:            o.Driver,
		Options:           o.DriverOpts,
		ClusterVolumeSpec: *o.ClusterVolumeSpec,
	}
}

// Volume fills in Docker's defaults and rejects what no plugin could do.
func Volume(s *state.VolumeSpec) error {
	switch {
	case s.Name == "":
		return apierr.Invalid("meta: name must be provided")
	case len(s.Name) > maxVolumeName || !volumeName.MatchString(s.Name):
		return apierr.Invalid("invalid name of a volume: %q: at most %d letters, digits, and _ . -, the first a "+
			"letter or digit", s.Name, maxVolumeName)
	case s.Driver == "" || s.Driver == "local":
		return apierr.Invalid("driver must be specified: a cluster volume needs a CSI plugin (--driver NAME)")
	case s.AccessMode == nil:
		return apierr.Invalid("AccessMode must not be nil")
	case (s.AccessMode.MountVolume == nil) == (s.AccessMode.BlockVolume == nil):
		return apierr.Invalid("volume AccessMode must specify either Mount or Block access type")
	case strings.HasPrefix(s.Group, state.GroupPrefix):
		return apierr.Invalid("invalid group %q: only mounts write it with %s", s.Group, state.GroupPrefix)
	}
	m := s.AccessMode
	m.Scope = cmp.Or(m.Scope, volume.ScopeSingleNode)
	m.Sharing = cmp.Or(m.Sharing, volume.SharingNone)
	if !slices.Contains([]volume.Scope{volume.ScopeSingleNode, volume.ScopeMultiNode}, m.Scope) {
		return apierr.Invalid("invalid scope %q: use single or multi", m.Scope)
	}
	switch m.Sharing {
	case volume.SharingNone, volume.SharingReadOnly, volume.SharingOneWriter, volume.SharingAll:
	default:
		return apierr.Invalid("invalid sharing %q: use none, readonly, onewriter or all", m.Sharing)
	}
	if r := s.CapacityRange; r != nil && !isValidCapacity(r) {
		return apierr.Invalid("invalid capacity: at least %d bytes and at most %d", r.RequiredBytes, r.LimitBytes)
	}
	return Availability(&s.Availability)
}

// isValidCapacity reports whether a volume can have a size in the range. A limit of 0 is none.
func isValidCapacity(r *volume.CapacityRange) bool {
	if r.RequiredBytes < 0 || r.LimitBytes < 0 {
		return false
	}
	return r.LimitBytes == 0 || r.LimitBytes >= r.RequiredBytes
}

// Availability checks a volume's availability, and fills in the default.
func Availability(a *volume.Availability) error {
	switch *a {
	case "":
		*a = volume.AvailabilityActive
	case volume.AvailabilityActive, volume.AvailabilityPause, volume.AvailabilityDrain:
	default:
		return apierr.Invalid("invalid availability %q: use active, pause or drain", *a)
	}
	return nil
}
