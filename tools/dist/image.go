package main

import (
	"fmt"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// writeImage writes an archive in the OCI image layout, with one index of all architectures.
func (r release) writeImage(archs []string) error {
	var index v1.ImageIndex = empty.Index
	for _, arch := range archs {
		image, err := r.image(arch)
		if err != nil {
			return fmt.Errorf("make the image for %s: %w", arch, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: image, Platform: &v1.Platform{OS: "linux", Architecture: arch},
		})
	}
	dir, err := layout.Write(filepath.Join(r.work, "image"), empty.Index)
	if err != nil {
		return err
	}
	tag := strings.ReplaceAll(r.version, "+", "-")
	err = dir.AppendIndex(index, layout.WithAnnotations(map[string]string{
		"io.containerd.image.name":          "localhost/meshswarm:" + tag,
		"org.opencontainers.image.ref.name": tag,
	}))
	if err != nil {
		return err
	}
	return r.tar(out+"/meshswarm-image.tar", "-C", string(dir), "oci-layout", "index.json", "blobs")
}

func (r release) image(arch string) (v1.Image, error) {
	file := filepath.Join(r.work, arch+".tar")
	err := r.tar(file, "--transform=s/-linux-.*//", "-C", out, filepath.Base(program(arch)), noticesFile)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromFile(file, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	image := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err = mutate.ConfigFile(image, &v1.ConfigFile{
		OS: "linux", Architecture: arch, Created: v1.Time{Time: r.time}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			Entrypoint: []string{"/meshswarm"},
			Labels:     map[string]string{"org.opencontainers.image.version": r.version},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.AppendLayers(image, layer)
}

// tar writes an archive that says nothing of the machine.
func (r release) tar(file string, args ...string) error {
	_, err := run(append([]string{"tar", "--create", "--file", file, "--sort=name", "--owner=0", "--group=0",
		"--numeric-owner", "--mode=u=rwX,go=rX", fmt.Sprint("--mtime=@", r.time.Unix())}, args...)...)
	return err
}
