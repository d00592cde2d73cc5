package projectfiles

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

const (
	// maxArchive bounds an archive with its headers and padding, in bytes.
	maxArchive int64 = 2 * MaxSize
	// maxDocument bounds the other files of a saved image, in bytes.
	maxDocument = 16 << 10
)

// ErrOtherImage means that a saved image is not one that Image.Save has written.
var ErrOtherImage = errors.New("it is not an image with a project's files")

// Copy reads what Image.Save has written, plain or compressed with gzip, and writes that image anew. Only the archive
// and the name are taken from the input, so an engine that loads the output gets no other names, layers or settings.
// check may refuse the name. The output of a failed call has no manifest, so no engine loads it.
func Copy(w io.Writer, savedImage io.Reader, swarmID string, check func(name string) error) error {
	in := tar.NewReader(decompressed(savedImage))
	if h, err := in.Next(); err != nil || h.Name != layerName {
		return ErrOtherImage
	}
	layer := tar.NewReader(in)
	h, err := layer.Next()
	if err != nil || h.Name != archiveName || h.Size%blockSize != 0 {
		return ErrOtherImage
	}
	if h.Size > maxArchive {
		return fmt.Errorf("the archive of the files has more than %d bytes", maxArchive)
	}
	image := Image{SwarmID: swarmID, Size: h.Size}
	image.Write = func(w io.Writer) error {
		if _, err := io.Copy(w, layer); err != nil {
			return fmt.Errorf("copy the archive of the files: %w", err)
		}
		name, err := readName(in)
		if err != nil {
			return err
		}
		image.Name = name // save needs it only after the layer
		return check(name)
	}
	return image.save(w)
}

// readName reads the two files after the layer, and returns the only name in the manifest.
func readName(in *tar.Reader) (string, error) {
	if h, err := in.Next(); err != nil || h.Size > maxDocument {
		return "", ErrOtherImage
	}
	if h, err := in.Next(); err != nil || h.Size > maxDocument || h.Name != "manifest.json" {
		return "", ErrOtherImage
	}
	var manifest []struct{ RepoTags []string }
	if err := json.NewDecoder(in).Decode(&manifest); err != nil || len(manifest) != 1 {
		return "", ErrOtherImage
	}
	if len(manifest[0].RepoTags) != 1 {
		return "", ErrOtherImage
	}
	return manifest[0].RepoTags[0], nil
}
