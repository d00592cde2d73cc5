package imagestore

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Save writes images to an archive with an OCI layout and docker save's manifest.json, which Docker, Podman and Load
// read. An image that is named by its ID is saved without names, and the name of a repository means all its tags, like
// in docker save.
//
// Damage is found while the archive is written. From then on, Save refuses that image before it writes anything.
func (s *Store) Save(ctx context.Context, w io.Writer, names []string) error {
	op := s.begin()
	defer op.end()
	var entries []*entry
	tags := map[digest.Digest][]reference.Named{}
	for _, name := range s.expand(names) {
		s.mu.Lock()
		e, err := s.find(name)
		var ref reference.Named
		if err == nil {
			if parsed, err := reference.ParseNormalizedNamed(name); err == nil && e.has(exact(parsed)) {
				ref = exact(parsed)
			}
		}
		s.mu.Unlock()
		if err != nil {
			return err
		}
		e = op.listed(e.ID)
		if e == nil {
			return noSuchImage(name)
		}
		if !slices.ContainsFunc(entries, func(o *entry) bool { return o.ID == e.ID }) {
			entries = append(entries, e)
		}
		if _, digested := ref.(reference.Digested); ref != nil && !digested {
			tags[e.ID] = append(tags[e.ID], ref)
		}
	}
	s.mu.Lock()
	suspects := slices.DeleteFunc(slices.Clone(entries), func(e *entry) bool { return !e.damaged })
	s.mu.Unlock()
	if err := s.checkLayersOf(ctx, suspects); err != nil {
		return err
	}
	a := &packer{ctx: ctx, s: s, op: op, out: tar.NewWriter(w), written: map[digest.Digest]bool{}}
	if err := a.pack(entries, tags); err != nil {
		return cmp.Or(s.checkLayersOf(ctx, entries), err)
	}
	return nil
}

// expand replaces names of repositories by those of their tags.
func (s *Store) expand(names []string) (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range names {
		var tags []string
		if ref, err := reference.ParseNormalizedNamed(name); err == nil && reference.IsNameOnly(ref) {
			for _, e := range s.images {
				for _, n := range e.names {
					if _, ok := n.(reference.Tagged); ok && n.Name() == ref.Name() {
						tags = append(tags, n.String())
					}
				}
			}
		}
		if len(tags) == 0 {
			tags = []string{name}
		}
		slices.Sort(tags)
		list = append(list, tags...)
	}
	return list
}

// packer writes an archive.
type packer struct {
	ctx     context.Context //nolint:containedctx // lives as long as the call
	s       *Store
	op      *operation
	out     *tar.Writer
	written map[digest.Digest]bool
}

func (p *packer) pack(entries []*entry, tags map[digest.Digest][]reference.Named) error {
	index := ocispec.Index{
		SchemaVersion: 2, MediaType: ocispec.MediaTypeImageIndex,
		Manifests: []ocispec.Descriptor{},
	}
	saved := []savedImage{}
	for _, dir := range []string{"blobs/", "blobs/sha256/"} {
		header := &tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755, ModTime: epoch}
		if err := p.out.WriteHeader(header); err != nil {
			return err
		}
	}
	for _, e := range entries {
		id, m, err := p.layers(e)
		if err != nil {
			return err
		}
		manifest := ocispec.Descriptor{MediaType: m.MediaType, Digest: id, Platform: &ocispec.Platform{
			Architecture: e.Config.Architecture, OS: e.Config.OS, Variant: e.Config.Variant,
		}}
		manifest.MediaType = cmp.Or(manifest.MediaType, ocispec.MediaTypeImageManifest)
		one := savedImage{Config: member(m.Config.Digest), RepoTags: []string{}, Layers: []string{}}
		for _, l := range m.Layers {
			one.Layers = append(one.Layers, member(l.Digest))
		}
		if _, err = p.blob(m.Config.Digest); err != nil {
			return err
		}
		if manifest.Size, err = p.blob(id); err != nil {
			return err
		}
		for _, t := range tags[e.ID] {
			one.RepoTags = append(one.RepoTags, reference.FamiliarString(t))
			d := manifest
			d.Annotations = map[string]string{annotationName: t.String(), ocispec.AnnotationRefName: version(t)}
			index.Manifests = append(index.Manifests, d)
		}
		if len(tags[e.ID]) == 0 {
			index.Manifests = append(index.Manifests, manifest)
		}
		saved = append(saved, one)
	}
	return errors.Join(
		p.document(ocispec.ImageIndexFile, index),
		p.document("manifest.json", saved),
		p.document(ocispec.ImageLayoutFile, ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}),
		p.out.Close(),
	)
}

// layers writes the layers of an image, and returns the manifest that names them. If the layers have to be rebuilt from
// their directories, they are uncompressed, and so get a new manifest.
func (p *packer) layers(e *entry) (digest.Digest, ocispec.Manifest, error) {
	m, err := p.s.manifest(e.Manifest)
	if err != nil {
		return "", m, err
	}
	dirs := p.s.unpacked(e)
	var plain []ocispec.Descriptor
	for i, l := range m.Layers {
		if dirs == nil {
			_, err = p.blob(l.Digest)
		} else {
			plain = append(plain, ocispec.Descriptor{Digest: e.Layers[i]})
			plain[i].Size, err = p.unpackedLayer(e.Layers[i], dirs[i])
		}
		if err != nil {
			return "", m, err
		}
	}
	if plain == nil {
		return e.Manifest, m, nil
	}
	id, err := p.op.describe(m.Config, plain)
	if err == nil {
		m, err = p.s.manifest(id)
	}
	return id, m, err
}

// unpackedLayer writes the archive of an unpacked layer once, and returns its size.
func (p *packer) unpackedLayer(d digest.Digest, dir string) (size int64, err error) {
	size, err = archiveSize(dir)
	if err != nil || p.written[d] {
		return size, err
	}
	r := asOwnersReader(joinName, dir)
	defer r.Close()
	return size, p.write(d, size, r)
}

var epoch = time.Unix(0, 0)

// member returns the path of a blob in an archive.
func member(d digest.Digest) string { return "blobs/sha256/" + d.Encoded() }

// blob writes a blob once, and returns its size.
func (p *packer) blob(d digest.Digest) (int64, error) {
	f, err := os.Open(p.s.blob(d))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if p.written[d] {
		return info.Size(), nil
	}
	return info.Size(), p.write(d, info.Size(), f)
}

// write adds a blob to the archive, and verifies its digest, because the data may have been damaged on the disk.
func (p *packer) write(d digest.Digest, size int64, r io.Reader) error {
	p.written[d] = true
	header := &tar.Header{Name: member(d), Typeflag: tar.TypeReg, Mode: 0o644, Size: size, ModTime: epoch}
	if err := p.out.WriteHeader(header); err != nil {
		return err
	}
	sum := d.Verifier()
	if _, err := io.Copy(io.MultiWriter(p.out, sum), contextReader{p.ctx, r}); err != nil {
		return err
	}
	if !sum.Verified() {
		return fmt.Errorf("the content of %s has changed on the disk", d)
	}
	return nil
}

func (p *packer) document(name string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	header := &tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: int64(len(data)), ModTime: epoch}
	if err := p.out.WriteHeader(header); err != nil {
		return err
	}
	_, err = p.out.Write(data)
	return err
}
