package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Distribution returns what a registry has under a name, and for which platforms, without pulling it.
func (s *Store) Distribution(
	ctx context.Context, ref reference.Named, o PullOptions,
) (out registry.DistributionInspect, err error) {
	ref = exact(ref)
	repo, data, err := s.resolve(ctx, ref, o)
	if err != nil {
		return out, err
	}
	defer repo.idle()
	var m manifestOrIndex
	if err := json.Unmarshal(data, &m); err != nil {
		return out, fmt.Errorf("read the manifest: %w", err)
	}
	out.Descriptor = ocispec.Descriptor{
		MediaType: m.MediaType, Digest: digest.FromBytes(data), Size: int64(len(data)),
	}
	for _, d := range m.Manifests {
		if d.Platform != nil {
			out.Platforms = append(out.Platforms, *d.Platform)
		}
	}
	if len(m.Manifests) > 0 {
		return out, nil
	}
	if valid(m.Config.Digest) != nil {
		return out, checkManifest(m.Manifest)
	}
	if m.Config.Size > maxDocument {
		return out, errors.New("the image's configuration is too large")
	}
	var config bytes.Buffer
	var p ocispec.Platform
	if err := repo.blob(ctx, m.Config, &config, func(int) {}); err != nil {
		return out, explain(err, ref)
	}
	if err := json.Unmarshal(config.Bytes(), &p); err != nil {
		return out, fmt.Errorf("read the image's configuration: %w", err)
	}
	out.Platforms = []ocispec.Platform{p}
	return out, nil
}
