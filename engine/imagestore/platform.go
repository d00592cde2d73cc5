package imagestore

import (
	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Machine matches the images that a machine of a platform accepts: those for any variant of its architecture, such as
// amd64/v2, and those for its 32-bit mode. It prefers the lowest variant, which every processor runs: an image may be
// passed on to other nodes.
type Machine ocispec.Platform

func (m Machine) own(p ocispec.Platform) bool {
	p = platforms.Normalize(p)
	return p.OS == m.OS && p.Architecture == m.Architecture
}

// Match implements platforms.Matcher.
func (m Machine) Match(p ocispec.Platform) bool {
	return m.own(p) || platforms.Only(ocispec.Platform(m)).Match(p)
}

// Less implements platforms.MatchComparer.
func (m Machine) Less(a, b ocispec.Platform) bool {
	switch {
	case m.own(a) && m.own(b):
		return platforms.Normalize(a).Variant < platforms.Normalize(b).Variant
	case m.own(a) || m.own(b):
		return m.own(a)
	}
	return platforms.Only(ocispec.Platform(m)).Less(a, b)
}
