package imagecopy

import (
	"archive/tar"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// loadPlan describes the archive that loads a copied image into this node's engine.
type loadPlan struct {
	*outline
	image variant
	// withIndex: the archive has an OCI layout with all variants, so that containerd's store keeps the image's ID.
	withIndex bool
	// omitted is how many of the lowest layers are empty files in the archive, because the engine has them.
	omitted int
	// needed are the layers in the archive, each once.
	needed []layer
}

// planLoad plans an archive without the layers that the engine would not read. Docker's classic store, Podman and the
// built-in engine skip the lowest layers if they have them, and refuse the archive if they do need a layer that was
// left empty. containerd's store would accept such an archive and keep an image that cannot be saved, so it gets all
// layers.
func planLoad(o *outline, have inventory) loadPlan {
	p := loadPlan{outline: o}
	p.image, _ = o.own()
	p.omitted = have.omittable(diffIDsOf(p.image.layers))
	p.needed = distinct(p.image.layers[p.omitted:])
	if have.hasManifests && p.image.config != o.id {
		p.withIndex, p.needed = true, o.layers()
	}
	return p
}

// keys returns the diffIDs that a transfer has to claim before it stages the plan's layers.
func (p loadPlan) keys() []string { return diffIDsOf(p.needed) }

func diffIDsOf(layers []layer) (diffIDs []string) {
	for _, l := range layers {
		diffIDs = append(diffIDs, l.diffID)
	}
	return diffIDs
}

// write writes the archive, which has one image and no names. It removes each staged layer once the engine has read it,
// so that the disk never holds an image three times.
func (p loadPlan) write(w io.Writer, staged *staging) error {
	return p.writeWith(w, func(w io.Writer, l layer) error {
		if err := writeStaged(w, l, staged.path(l)); err != nil {
			return err
		}
		staged.remove(l)
		return nil
	})
}

// writeWith writes the archive with the layers that writeLayer gives.
func (p loadPlan) writeWith(w io.Writer, writeLayer func(io.Writer, layer) error) error {
	out := tar.NewWriter(w)
	for _, l := range p.needed {
		if err := out.WriteHeader(fileHeader(blobFile(l.digest), l.size)); err != nil {
			return err
		}
		if err := writeLayer(out, l); err != nil {
			return err
		}
	}
	files, err := p.smallFiles()
	if err != nil {
		return err
	}
	if err := writeFiles(out, files); err != nil {
		return err
	}
	return out.Close()
}

func writeFiles(out *tar.Writer, files map[string][]byte) error {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := out.WriteHeader(fileHeader(name, int64(len(files[name])))); err != nil {
			return err
		}
		if _, err := out.Write(files[name]); err != nil {
			return err
		}
	}
	return nil
}

func fileHeader(name string, size int64) *tar.Header {
	return &tar.Header{Name: name, Mode: 0o644, Size: size, Typeflag: tar.TypeReg}
}

func blobFile(digest string) string { return descriptor{Digest: digest}.file() }

func writeStaged(out io.Writer, l layer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return &diskError{err}
	}
	defer f.Close()
	_, err = io.CopyBuffer(out, io.LimitReader(f, l.size), make([]byte, copyBuffer))
	return err
}

// smallFiles returns all files of the archive except its layers, by name.
func (p loadPlan) smallFiles() (map[string][]byte, error) {
	saved := manifest{Config: blobFile(p.image.config), Layers: []string{}}
	files := map[string][]byte{saved.Config: p.documents[p.image.config]}
	for i, l := range p.image.layers {
		name := blobFile(l.digest)
		if i < p.omitted {
			name = fmt.Sprintf("omitted-%d.tar", i) // Podman wants a file for each layer
			files[name] = nil
		}
		saved.Layers = append(saved.Layers, name)
	}
	documents := map[string]any{fileManifest: []manifest{saved}}
	if p.withIndex {
		for digest, data := range p.documents {
			files[blobFile(digest)] = data
		}
		documents[fileIndex] = map[string]any{"schemaVersion": 2, "manifests": []descriptor{p.root()}}
		documents[fileLayout] = ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}
	}
	for name, v := range documents {
		data, err := json.Marshal(v)
		if err != nil {
			return nil, err
		}
		files[name] = data
	}
	return files, nil
}

// root describes the index or manifest whose hash is the image's ID.
func (o *outline) root() descriptor {
	data := o.documents[o.id]
	var d document
	_ = json.Unmarshal(data, &d) // outlineOf has parsed it
	usual := ocispec.MediaTypeImageManifest
	if len(d.Manifests) > 0 {
		usual = ocispec.MediaTypeImageIndex
	}
	return descriptor{MediaType: cmp.Or(d.MediaType, usual), Digest: o.id, Size: int64(len(data))}
}
