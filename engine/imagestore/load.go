package imagestore

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Limits for an archive.
const (
	maxMembers = 100_000
	maxLinks   = 8 // on the way from one name to its file
)

// annotationName is where containerd, and so Docker, has an image's full name. The specification's own annotation has
// only the tag in most archives.
const annotationName = "io.containerd.image.name"

// savedImage is an image in manifest.json, by which docker save describes an archive.
type savedImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// archive is what an archive of images contains. Its files are in the store.
type archive struct {
	s     *Store
	op    *operation
	files map[string]ocispec.Descriptor // by path
	links map[string]string
	// stored has the number of an image's lowest layers that come from the store, by its manifest.
	stored map[digest.Digest]int
}

// loadedImage is an image of an archive.
type loadedImage struct {
	manifest digest.Digest
	names    []reference.Named
	// stored is the number of its lowest layers that come from the store.
	stored int
}

// Load reads an archive from docker save (old or new format) or with an OCI layout, plain or compressed with gzip or
// zstd. It returns the names of the loaded images, and the ID of each image without a name; progress does not report
// them. The lowest layers in manifest.json may be missing or empty, if an image of the store begins with them.
func (s *Store) Load(ctx context.Context, r io.Reader, progress Progress) ([]string, error) {
	progress = progress.serial()
	op := s.begin()
	defer op.end()
	found, err := op.readImages(ctx, r)
	if err != nil {
		return nil, err
	}
	var entries []*entry
	for _, f := range found { // none is added if one of them is damaged
		e, err := op.unpackLoaded(ctx, f, progress)
		if err != nil {
			return nil, fmt.Errorf("load the image %s: %w", f, err)
		}
		entries = append(entries, e)
	}
	var loaded []string
	for i, f := range found {
		image, err := s.commit(entries[i], f.names, publish)
		if err != nil {
			return loaded, err
		}
		for _, n := range f.names {
			loaded = append(loaded, reference.FamiliarString(n))
		}
		if len(f.names) == 0 {
			loaded = append(loaded, image.ID.String())
		}
	}
	return loaded, nil
}

// readImages stores the files of an archive, and returns its images, of which there is at least one.
func (o *operation) readImages(ctx context.Context, r io.Reader) ([]loadedImage, error) {
	plain, err := decompress(contextReader{ctx, r})
	if err != nil {
		return nil, fmt.Errorf("read the archive: %w", err)
	}
	defer plain.Close()
	a := &archive{
		s: o.s, op: o, files: map[string]ocispec.Descriptor{}, links: map[string]string{},
		stored: map[digest.Digest]int{},
	}
	if err := a.read(tar.NewReader(plain)); err != nil {
		return nil, err
	}
	found, err := a.images(ctx)
	for i := range found {
		found[i].stored = a.stored[found[i].manifest]
	}
	return found, err
}

func (l loadedImage) String() string {
	if len(l.names) > 0 {
		return reference.FamiliarString(l.names[0])
	}
	return l.manifest.String()
}

// unpackLoaded makes an image of an archive ready to run, or repairs the store's copy of it. The caller commits the
// entry.
func (o *operation) unpackLoaded(ctx context.Context, l loadedImage, progress Progress) (*entry, error) {
	m, err := o.s.manifest(l.manifest)
	if err != nil {
		return nil, err
	}
	stored := func(ocispec.Descriptor) error { return nil } // all blobs of the archive are in the store
	// Beside reading the archive, a look at each file costs little.
	isSuspect := func(e *entry) bool { return o.s.isSuspect(e) || o.s.hasChangedFiles(e) }
	brought := arrival{manifest: l.manifest, m: m, fetch: stored, progress: progress, isSuspect: isSuspect}
	if err := o.repair(ctx, brought); err != nil {
		return nil, err
	}
	if e := o.existing(m.Config.Digest); e != nil {
		return e, nil
	}
	e, err := o.s.configured(m)
	if err != nil {
		return nil, err
	}
	if err := suits(e, nil); err != nil {
		return nil, err
	}
	o.holdImage(e)
	err = o.s.prepare(ctx, e, m, layerReady{stored: l.stored, unpacked: func(i int, n int64, all bool) {
		if all {
			progress.bytes(short(e.Layers[i]), "Loading layer", n, n)
		}
	}})
	if err != nil {
		return nil, err
	}
	return o.s.read(l.manifest)
}

// read stores all files of the archive as blobs. Those that no image needs are removed when the operation ends.
func (a *archive) read(in *tar.Reader) error {
	for n := 0; ; n++ {
		h, err := in.Next()
		if errors.Is(err, io.EOF) && n > 0 {
			return nil
		}
		if err != nil {
			return invalid("this is no archive of images, or it is damaged: %v", noEOF(err))
		}
		if n >= maxMembers {
			return fmt.Errorf("the archive has more than %d files", maxMembers)
		}
		name, err := inside(h.Name)
		if err != nil {
			return invalid("the archive has a file %.200q: %v", h.Name, err)
		}
		switch h.Typeflag {
		case tar.TypeReg:
			if err := a.s.room(h.Size); err != nil {
				return err
			}
			if a.files[name], err = a.op.put(in); err != nil {
				return fmt.Errorf("read %.200q in the archive: %w", h.Name, err)
			}
		case tar.TypeSymlink:
			a.links[name], err = inside(path.Join(path.Dir(name), h.Linkname))
			if err != nil || path.IsAbs(h.Linkname) {
				return invalid("the archive has a link %.200q to %.200q, out of itself", h.Name, h.Linkname)
			}
		case tar.TypeLink:
			if a.links[name], err = inside(h.Linkname); err != nil {
				return invalid("the archive has a link %.200q: %v", h.Name, err)
			}
		}
	}
}

// file finds a file by its path; identical layers may be links.
func (a *archive) file(name string) (ocispec.Descriptor, bool) {
	name = path.Clean(name)
	for range maxLinks {
		if d, ok := a.files[name]; ok {
			return d, true
		}
		name = a.links[name]
	}
	return ocispec.Descriptor{}, false
}

// document reads a JSON file of the archive. It returns false if there is none.
func (a *archive) document(name string, v any) (bool, error) {
	d, ok := a.file(name)
	if !ok {
		return false, nil
	}
	if err := a.s.document(d.Digest, v); err != nil {
		return false, invalid("%s in the archive: %v", name, err)
	}
	return true, nil
}

// images returns the archive's images for this machine. The OCI index comes first, because it has the manifests by
// which registries know them; manifest.json is all there is in old archives.
func (a *archive) images(ctx context.Context) ([]loadedImage, error) {
	var found []loadedImage
	var index ocispec.Index
	_, err := a.document(ocispec.ImageIndexFile, &index)
	if err != nil {
		return nil, err
	}
	other := ""
	for _, d := range index.Manifests {
		manifest, platform := a.resolve(d, 0)
		if manifest == "" {
			other = platform
			continue
		}
		found = add(found, manifest, nameOf(d))
	}
	var saved []savedImage
	if _, err := a.document("manifest.json", &saved); err != nil {
		return nil, err
	}
	for _, one := range saved {
		manifest, err := a.describe(ctx, one, found)
		if err != nil {
			if len(found) > 0 { // containerd's store lists signatures here
				continue
			}
			return nil, err
		}
		for _, tag := range append([]string{""}, one.RepoTags...) {
			found = add(found, manifest, tag)
		}
	}
	switch {
	case len(found) > 0:
		return found, nil
	case other != "":
		_, want := matcher(nil)
		return nil, invalid("the archive has images for %s, and none for %s", other, want)
	}
	return nil, invalid("the archive has no image: it has to come from docker save, or have " +
		"an OCI layout; the files of a container can be imported")
}

// add adds an image, or one more name of it.
func add(list []loadedImage, manifest digest.Digest, name string) []loadedImage {
	i := slices.IndexFunc(list, func(l loadedImage) bool { return l.manifest == manifest })
	if i < 0 {
		i = len(list)
		list = append(list, loadedImage{manifest: manifest})
	}
	ref, err := reference.ParseNormalizedNamed(name)
	if name == "" || err != nil {
		return list
	}
	ref = exact(ref)
	if !slices.ContainsFunc(list[i].names, func(n reference.Named) bool { return n.String() == ref.String() }) {
		list[i].names = append(list[i].names, ref)
	}
	return list
}

// nameOf returns the full name in the annotations of an index, or "".
func nameOf(d ocispec.Descriptor) string {
	if name := d.Annotations[annotationName]; name != "" {
		return name
	}
	if name := d.Annotations[ocispec.AnnotationRefName]; strings.ContainsAny(name, ":/") {
		return name
	}
	return ""
}

// resolve returns the manifest of the image for this machine, if all its blobs are in the store. Otherwise it returns a
// platform that the archive does have an image for, if it finds any.
func (a *archive) resolve(d ocispec.Descriptor, depth int) (manifest digest.Digest, platform string) {
	var m manifestOrIndex
	if depth > maxIndexes || a.s.document(d.Digest, &m) != nil {
		return "", ""
	}
	if len(m.Manifests) > 0 {
		for left := m.Manifests; len(left) > 0; {
			next, err := pick(left, nil)
			if err != nil {
				break
			}
			manifest, platform = a.resolve(next, depth+1)
			if manifest != "" {
				return manifest, ""
			}
			left = slices.DeleteFunc(slices.Clone(left), func(d ocispec.Descriptor) bool {
				return d.Digest == next.Digest
			})
		}
		for _, one := range m.Manifests {
			if p := one.Platform; platform == "" && p != nil && p.Architecture != "unknown" {
				platform = p.OS + "/" + p.Architecture
			}
		}
		return "", platform
	}
	if checkManifest(m.Manifest) != nil {
		return "", ""
	}
	e, err := a.s.configured(m.Manifest)
	if err != nil {
		return "", ""
	}
	if len(e.Layers) == 0 && e.Config.Architecture == "" { // a signature, for example
		return "", ""
	}
	if suits(e, nil) != nil {
		return "", e.Config.OS + "/" + e.Config.Architecture
	}

	// With all blobs, it does not matter that the store's own copy cannot be read: the load repairs it.
	lacksBlob := slices.ContainsFunc(m.Layers, func(l ocispec.Descriptor) bool { return !exists(a.s.blob(l.Digest)) })
	if _, err := a.s.read(d.Digest); err != nil && lacksBlob {
		return "", ""
	}
	return d.Digest, ""
}

// describe returns the manifest of an image in manifest.json: one that was found already, or a new one.
func (a *archive) describe(ctx context.Context, one savedImage, found []loadedImage) (digest.Digest, error) {
	config, ok := a.file(one.Config)
	if !ok {
		return "", invalid("the archive lacks the configuration %.200q of %q", one.Config, one.RepoTags)
	}
	for _, f := range found {
		if m, err := a.s.manifest(f.manifest); err == nil && m.Config.Digest == config.Digest {
			return f.manifest, nil
		}
	}
	layers, omitted := make([]ocispec.Descriptor, len(one.Layers)), 0
	for i, l := range one.Layers {
		layers[i], _ = a.file(l)
		if layers[i].Size == 0 { // missing, or an empty file in its place
			omitted = i + 1
		}
	}
	var stored []ocispec.Descriptor
	if omitted > 0 {
		stored = a.op.storedLayers(ctx, config, len(layers), omitted)
		copy(layers, stored)
	}
	if i := slices.IndexFunc(layers, func(d ocispec.Descriptor) bool { return d.Digest == "" }); i >= 0 {
		return "", invalid("the archive lacks the layer %.200q of %q", one.Layers[i], one.RepoTags)
	}
	manifest, err := a.op.describe(config, layers)
	a.stored[manifest] = len(stored)
	return manifest, err
}

// describe stores a new manifest.
func (o *operation) describe(config ocispec.Descriptor, layers []ocispec.Descriptor) (digest.Digest, error) {
	config.MediaType = ocispec.MediaTypeImageConfig
	m := ocispec.Manifest{
		SchemaVersion: 2, MediaType: ocispec.MediaTypeImageManifest, Config: config,
		Layers: []ocispec.Descriptor{},
	}
	for _, l := range layers {
		l.MediaType = o.s.layerType(l.Digest)
		m.Layers = append(m.Layers, l)
	}
	if _, err := o.s.configured(m); err != nil {
		return "", invalid("%w", err)
	}
	data, err := json.Marshal(m)
	if err != nil {
		return "", err
	}
	return o.putDocument(data)
}
