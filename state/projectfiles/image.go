package projectfiles

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/moby/go-archive/compression"
)

const (
	// Repository is the repository of the images that hold archives. Their tag is a hash of the files.
	Repository = "meshswarm/files"
	// LabelImage is on the secret of a large archive, and repeats Large.Image. The swarm keeps the image for as long as
	// it has that secret.
	LabelImage = "meshswarm-stack.files-image"
	// LabelSwarm is on such an image, and has the ID of the swarm that it was sent to.
	LabelSwarm = "meshswarm-stack.files-of"

	// archiveName is the name of the archive in the image's layer.
	archiveName = "checkout.tar"
	layerName   = "layer.tar"
	blockSize   = 512
)

// Image describes the image of an archive.
type Image struct {
	Name, SwarmID string
	// Size is the length of the archive in bytes. Write writes the archive.
	Size  int64
	Write func(io.Writer) error
}

// Save writes the image in the format of `docker save`. It has no architecture, so that every engine loads it.
func (i Image) Save(w io.Writer) error { return i.save(w) }

func (i *Image) save(w io.Writer) error {
	saved := tar.NewWriter(w)
	// A layer has one header, the archive, and two blocks at its end. The archive consists of whole blocks.
	if err := saved.WriteHeader(&tar.Header{Name: layerName, Mode: 0o644, Size: i.Size + 3*blockSize}); err != nil {
		return err
	}
	layerHash := sha256.New()
	if err := i.writeLayer(io.MultiWriter(saved, layerHash)); err != nil {
		return err
	}
	config, err := json.Marshal(map[string]any{
		"os":      "linux",
		"created": "1970-01-01T00:00:00Z",
		"config":  map[string]any{"Labels": map[string]string{LabelSwarm: i.SwarmID}},
		"rootfs":  map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", layerHash.Sum(nil))}},
	})
	if err != nil {
		return err
	}
	configName := fmt.Sprintf("%x.json", sha256.Sum256(config))
	manifest, err := json.Marshal([]map[string]any{
		{"Config": configName, "RepoTags": []string{i.Name}, "Layers": []string{layerName}},
	})
	if err != nil {
		return err
	}
	if err := writeFile(saved, configName, config); err != nil {
		return err
	}
	if err := writeFile(saved, "manifest.json", manifest); err != nil {
		return err
	}
	return saved.Close()
}

func (i Image) writeLayer(w io.Writer) error {
	layer := tar.NewWriter(w)
	if err := layer.WriteHeader(&tar.Header{Name: archiveName, Mode: 0o644, Size: i.Size}); err != nil {
		return err
	}
	if err := i.Write(layer); err != nil {
		return err
	}
	return layer.Close()
}

func writeFile(w *tar.Writer, name string, data []byte) error {
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(data))}); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}

// FindArchive returns the archive in what an engine has saved of an image. Engines name and compress layers as they
// like, so it looks into each file.
func FindArchive(savedImage io.Reader) (io.Reader, error) {
	saved := tar.NewReader(savedImage)
	for {
		if _, err := saved.Next(); err == io.EOF {
			return nil, errors.New("the image has no files of a project")
		} else if err != nil {
			return nil, fmt.Errorf("read the image: %w", err)
		}
		layer := tar.NewReader(decompressed(saved))
		if h, err := layer.Next(); err == nil && h.Name == archiveName {
			return layer, nil
		}
	}
}

// decompressed returns the content of a file that may be compressed with gzip.
func decompressed(file io.Reader) io.Reader {
	buffered := bufio.NewReader(file)
	if head, _ := buffered.Peek(8); compression.Detect(head) == compression.Gzip {
		if plain, err := gzip.NewReader(buffered); err == nil {
			return plain
		}
	}
	return buffered
}
