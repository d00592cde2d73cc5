package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Import makes an image of the files in an archive, which may be compressed, like docker import. The name may be nil.
// What config lacks is filled in: the platform, the time, the layer.
func (s *Store) Import(
	ctx context.Context, r io.Reader, name reference.Named, config dockerspec.DockerOCIImage,
) (Image, error) {
	op := s.begin()
	defer op.end()
	layer, err := op.put(contextReader{ctx, r})
	if err != nil {
		return Image{}, fmt.Errorf("import: %w", err)
	}
	plain := digest.SHA256.Digester()
	if err := s.readPlain(layer.Digest, plain.Hash()); err != nil {
		return Image{}, fmt.Errorf("import: read the archive: %w", err)
	}
	if config.OS == "" {
		config.Platform = platforms.DefaultSpec()
	}
	if config.Created == nil {
		config.Created = new(time.Now().UTC())
	}
	config.RootFS = ocispec.RootFS{Type: "layers", DiffIDs: []digest.Digest{plain.Digest()}}
	config.History = append(config.History, ocispec.History{Created: config.Created, Comment: "Imported"})
	data, err := json.Marshal(config)
	if err != nil {
		return Image{}, err
	}
	id, err := op.put(bytes.NewReader(data))
	if err != nil {
		return Image{}, err
	}
	manifest, err := op.describe(id, []ocispec.Descriptor{layer})
	if err != nil {
		return Image{}, fmt.Errorf("import: %w", err)
	}
	e, err := op.unpackLoaded(ctx, loadedImage{manifest: manifest}, Progress(nil).serial())
	if err != nil {
		return Image{}, fmt.Errorf("import: %w", err)
	}
	var names []reference.Named
	if name != nil {
		names = append(names, reference.TagNameOnly(name))
	}
	return s.commit(e, names, publish)
}
