package imagecopy

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"runtime"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Limits for an archive: the number of files, the length of their names, and the size of its metadata.
const (
	maxEntries  = 10000
	maxName     = 1 << 10
	maxDocument = 4 << 20
	maxDepth    = 3 // of indexes in each other
)

// noPlatform is the architecture of attestations in an index, which describe how the images were built.
const noPlatform = "unknown"

// Metadata files of an archive from "docker save".
const (
	fileManifest   = "manifest.json"
	fileIndex      = "index.json"
	fileLayout     = "oci-layout"
	fileRepository = "repositories" // names only, of engines before 1.10
)

// manifest is an entry of manifest.json.
type manifest struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// repack copies an archive of "docker save", and lets only one image through: the one with this ID, without names.
// Otherwise a node could load images of its choice, under names of its choice, into the engines of others. The engine
// verifies the layers: their hashes are in the configuration, whose hash is the ID, or follows from it. repack returns
// the hash of the configuration, or "" if the archive has too many documents to find it. The error is errIncomplete if
// the archive has no complete image for any platform.
func repack(w io.Writer, r io.Reader, id string) (config string, err error) {
	p := packer{
		out:       tar.NewWriter(w),
		id:        id,
		kinds:     map[string]byte{},
		sums:      map[string]string{},
		documents: map[string][]byte{},
		blobs:     map[string][]byte{},
	}
	in := tar.NewReader(r)
	for n := 0; ; n++ {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", fmt.Errorf("read the image's archive: %w", err)
		}
		if n >= maxEntries {
			return "", fmt.Errorf("the image's archive has more than %d files", maxEntries)
		}
		if err := p.entry(h, in); err != nil {
			return "", err
		}
	}
	if config, err = p.writeManifest(); err != nil {
		return "", err
	}
	return config, p.out.Close()
}

// packer is the state of one call of repack.
type packer struct {
	out       *tar.Writer
	id        string
	kinds     map[string]byte   // the types of all files, by name
	sums      map[string]string // the hashes of small files, such as configurations
	documents map[string][]byte // metadata files, which are written last, with changes
	blobs     map[string][]byte // possible manifests, by hash
	blobsSize int
	// skippedBlobs is set if blobs had no room for one.
	skippedBlobs bool
}

func (p *packer) entry(h *tar.Header, r io.Reader) error {
	name := path.Clean(h.Name)
	if !inside(name) || len(h.Name) > maxName {
		return fmt.Errorf("the image's archive has a file %.80q, outside of itself", h.Name)
	}
	if !p.addName(name, h.Typeflag) {
		return fmt.Errorf("the image's archive has %.80q twice", h.Name)
	}
	out := &tar.Header{Name: name, Mode: 0o644, Size: h.Size, Typeflag: h.Typeflag}
	switch h.Typeflag {
	case tar.TypeReg:
	case tar.TypeDir:
		out.Name, out.Mode = name+"/", 0o755
	case tar.TypeSymlink: // identical layers are links
		if path.IsAbs(h.Linkname) || !inside(path.Join(path.Dir(name), h.Linkname)) || len(h.Linkname) > maxName {
			return fmt.Errorf("the image's archive has a link %.80q, out of itself", h.Linkname)
		}
		out.Linkname = h.Linkname
	default:
		return fmt.Errorf("the image's archive has a file %.80q of type %q", h.Name, h.Typeflag)
	}
	switch name {
	case fileManifest, fileIndex, fileLayout, fileRepository:
		return p.readDocument(name, h, r)
	}
	if err := p.out.WriteHeader(out); err != nil {
		return err
	}
	if h.Size > maxDocument {
		_, err := io.Copy(p.out, r)
		return err
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return fmt.Errorf("read the image's archive: %w", err)
	}
	sum := sha256.Sum256(data)
	p.sums[name] = "sha256:" + hex.EncodeToString(sum[:])
	if bytes.HasPrefix(data, []byte("{")) {
		p.remember(p.sums[name], data)
	}
	_, err = p.out.Write(data)
	return err
}

// remember keeps a possible manifest, if there is room.
func (p *packer) remember(digest string, data []byte) {
	if p.blobsSize+len(data) > maxDocument {
		p.skippedBlobs = true
		return
	}
	p.blobsSize += len(data)
	p.blobs[digest] = data
}

// addName records a file. It returns false if the file would replace another, or is behind a link: then the engine
// would not unpack what was checked.
func (p *packer) addName(name string, kind byte) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if k, known := p.kinds[dir]; known && k != tar.TypeDir {
			return false
		}
		p.kinds[dir] = tar.TypeDir
	}
	if k, known := p.kinds[name]; known && (k != tar.TypeDir || kind != tar.TypeDir) {
		return false
	}
	p.kinds[name] = kind
	return true
}

func (p *packer) readDocument(name string, h *tar.Header, r io.Reader) error {
	if h.Typeflag != tar.TypeReg || h.Size > maxDocument {
		return fmt.Errorf("the image's archive has an odd %s", name)
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return fmt.Errorf("read the image's archive: %w", err)
	}
	p.documents[name] = data
	return nil
}

// writeManifest writes the metadata files for one image without names.
func (p *packer) writeManifest() (config string, err error) {
	var images []manifest
	hasOneImage := json.Unmarshal(p.documents[fileManifest], &images) == nil && len(images) == 1
	if hasOneImage && p.sums[path.Clean(images[0].Config)] == p.id {
		images[0].RepoTags = nil
		return p.id, p.writeDocument(fileManifest, images)
	}
	// The source's engine has containerd's store. For other engines, manifest.json is derived from the image's ID.
	one, ok := p.resolve(p.id, 0)
	lacksFiles := !ok && p.blobs[p.id] != nil && !p.skippedBlobs
	if lacksFiles { // before the index, with which containerd's store would keep what there is
		return "", errIncomplete
	}
	if err := p.writeIndex(); err != nil || !ok {
		return "", err
	}
	return p.sums[one.Config], p.writeDocument(fileManifest, []manifest{one})
}

// descriptor refers to another file of the image, in manifests and indexes.
type descriptor struct {
	MediaType string `json:"mediaType"`
	Digest    string `json:"digest"`
	Size      int64  `json:"size"`
}

// file returns the path of the file in an archive.
func (d descriptor) file() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

// resolve finds the image of a manifest or an index; if there are several, the one for this machine's architecture is
// preferred. Each step is by hash, so it is the requested image, and all of it is in the archive.
func (p *packer) resolve(digest string, depth int) (manifest, bool) {
	var m struct {
		Config    descriptor   `json:"config"`
		Layers    []descriptor `json:"layers"`
		Manifests []struct {
			Digest   string           `json:"digest"`
			Platform ocispec.Platform `json:"platform"`
		} `json:"manifests"`
	}
	if depth > maxDepth || json.Unmarshal(p.blobs[digest], &m) != nil {
		return manifest{}, false
	}
	if m.Config.Digest != "" {
		one := manifest{Config: m.Config.file(), Layers: []string{}}
		for _, l := range m.Layers {
			one.Layers = append(one.Layers, l.file())
		}
		missing := slices.ContainsFunc(one.Layers, func(name string) bool { return p.kinds[name] != tar.TypeReg })
		return one, p.sums[one.Config] == m.Config.Digest && !missing
	}
	for _, own := range []bool{true, false} {
		for _, sub := range m.Manifests {
			if (sub.Platform.Architecture == runtime.GOARCH) != own || sub.Platform.Architecture == noPlatform {
				continue
			}
			if one, ok := p.resolve(sub.Digest, depth+1); ok {
				return one, true
			}
		}
	}
	return manifest{}, false
}

// writeIndex writes the index of an archive whose image is identified by the hash of its manifest. Everything else in
// the archive, such as signatures, is left out.
func (p *packer) writeIndex() error {
	var index struct {
		SchemaVersion int          `json:"schemaVersion"`
		MediaType     string       `json:"mediaType,omitempty"`
		Manifests     []descriptor `json:"manifests"` // without annotations, which contain names
	}
	errOther := fmt.Errorf("the archive does not hold the image %s", p.id)
	if err := json.Unmarshal(p.documents[fileIndex], &index); err != nil {
		return errOther
	}
	index.Manifests = slices.DeleteFunc(index.Manifests, func(d descriptor) bool { return d.Digest != p.id })
	if len(index.Manifests) == 0 || p.sums[index.Manifests[0].file()] != p.id {
		return errOther
	}
	index.Manifests = index.Manifests[:1]
	if err := p.writeDocument(fileIndex, index); err != nil {
		return err
	}
	return p.writeDocument(fileLayout, map[string]string{"imageLayoutVersion": "1.0.0"})
}

func (p *packer) writeDocument(name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	header := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(data)), Typeflag: tar.TypeReg}
	if err := p.out.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.Copy(p.out, bytes.NewReader(data))
	return err
}

// inside reports whether a clean path stays inside of the archive.
func inside(name string) bool {
	leadsUp := name == ".." || strings.HasPrefix(name, "../")
	return !leadsUp && !path.IsAbs(name) && !strings.ContainsRune(name, 0)
}
