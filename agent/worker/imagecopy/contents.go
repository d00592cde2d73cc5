package imagecopy

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"runtime"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxContents bounds the encoded contents of an image, in bytes.
const maxContents = 4 * maxDocument

// contents is what a source says about an image before it sends layers. The receiver believes only those documents to
// which hashes lead from the image's ID.
type contents struct {
	// Documents are the image's configuration, plus its index and manifests if its ID is the hash of one.
	Documents [][]byte `json:"Documents,omitempty"`
	// Sizes has the layers that the source has, by digest. A layer that the receiver has declined may have the size 0.
	Sizes map[string]int64 `json:"Sizes,omitempty"`
	// Refusal is why the source can only send the whole archive.
	Refusal string `json:"Refusal,omitempty"`
	// Incomplete is set, with Refusal, if the whole archive would lack layers, too.
	Incomplete bool `json:"Incomplete,omitempty"`
}

// layer is a layer of an image, in the form in which the image's ID covers it.
type layer struct {
	// digest is the hash of the bytes that are sent, and diffID that of the uncompressed archive. They differ only for
	// the compressed layers of a manifest.
	digest, diffID string
	size           int64
}

// variant is an image for one platform, or an attestation.
type variant struct {
	config       string // the digest
	architecture string // "" without an index
	layers       []layer
}

// outline is the verified structure of an image.
type outline struct {
	id        string
	documents map[string][]byte // by digest
	// variants are those whose layers the source has.
	variants []variant
}

// document has the fields of an index, a manifest and a configuration that lead to other files.
type document struct {
	MediaType string `json:"mediaType"`
	Manifests []struct {
		Digest   string           `json:"digest"`
		Platform ocispec.Platform `json:"platform"`
	} `json:"manifests"`
	Config descriptor      `json:"config"`
	Layers []descriptor    `json:"layers"`
	RootFS *ocispec.RootFS `json:"rootfs"`
}

func digestOf(data []byte) string {
	sum := sha256.Sum256(data)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// outlineOf follows the hashes from an image's ID, and ignores whatever they do not lead to.
func outlineOf(id string, c contents) (*outline, error) {
	w := outliner{id: id, documents: map[string][]byte{}, sizes: c.Sizes, given: map[string][]byte{}}
	for _, data := range c.Documents {
		w.given[digestOf(data)] = data
	}
	w.follow(id, "", 0)
	if _, ok := w.own(); !ok {
		if w.hasManifest && !w.hasUnread {
			return nil, errIncomplete
		}
		return nil, fmt.Errorf("its list of layers does not describe the image %s", id)
	}
	if size := w.size(); size > maxSize {
		return nil, fmt.Errorf("the image would have %d bytes", size)
	}
	return &w.outline, nil
}

// outliner builds an outline from the unverified documents (given) and layer sizes that a source has sent.
type outliner struct {
	outline
	given map[string][]byte
	sizes map[string]int64
	count int // of the layers of all variants
	// hasManifest is set if the ID is the hash of a manifest or an index, which names each file of the image exactly.
	hasManifest bool
	// hasUnread is set if the source has a document that it has not given, because all of them were too large.
	hasUnread bool
}

// read parses the document with a digest, and adds it to the outline.
func (w *outliner) read(digest string) (d document, ok bool) {
	data := w.given[digest]
	if json.Unmarshal(data, &d) != nil {
		_, sourceHasIt := w.sizes[digest]
		w.hasUnread = w.hasUnread || sourceHasIt
		return d, false
	}
	w.documents[digest] = data
	return d, true
}

func (w *outliner) follow(digest, architecture string, depth int) {
	if _, seen := w.documents[digest]; seen || depth > maxDepth {
		return
	}
	d, ok := w.read(digest)
	if depth == 0 {
		w.hasManifest = ok && d.RootFS == nil
	}
	switch {
	case !ok:
	case d.RootFS != nil && depth == 0:
		var plain []descriptor
		for _, diffID := range d.RootFS.DiffIDs {
			plain = append(plain, descriptor{Digest: diffID.String()})
		}
		w.add(variant{config: digest}, d.RootFS, plain)
	case d.Config.Digest != "":
		if config, ok := w.read(d.Config.Digest); ok && config.RootFS != nil {
			w.add(variant{config: d.Config.Digest, architecture: architecture}, config.RootFS, d.Layers)
		}
	default:
		for _, m := range d.Manifests {
			w.follow(m.Digest, m.Platform.Architecture, depth+1)
		}
	}
}

// add adds a variant if the source has all its layers.
func (w *outliner) add(v variant, root *ocispec.RootFS, layers []descriptor) {
	w.count += len(layers)
	if len(layers) != len(root.DiffIDs) || w.count > maxEntries {
		return
	}
	for i, d := range layers {
		size, has := w.sizes[d.Digest]
		l := layer{digest: d.Digest, diffID: root.DiffIDs[i].String(), size: size}
		validSize := has && size >= 0 && size <= maxSize
		if !validSize || !validID(l.digest) || !validID(l.diffID) {
			return
		}
		v.layers = append(v.layers, l)
	}
	w.variants = append(w.variants, v)
}

// own returns the variant for this machine's architecture, or else the first that is an image.
func (o *outline) own() (variant, bool) {
	i := slices.IndexFunc(o.variants, func(v variant) bool { return v.architecture == runtime.GOARCH })
	if i < 0 {
		i = slices.IndexFunc(o.variants, func(v variant) bool { return v.architecture != noPlatform })
	}
	if i < 0 {
		return variant{}, false
	}
	return o.variants[i], true
}

// layers returns the layers of all variants, each once.
func (o *outline) layers() (all []layer) {
	for _, v := range o.variants {
		all = append(all, v.layers...)
	}
	return distinct(all)
}

// size returns the bytes of all layers.
func (o *outline) size() (size int64) {
	for _, l := range o.layers() {
		size += l.size
	}
	return size
}

func distinct(layers []layer) []layer {
	seen := map[string]bool{}
	return slices.DeleteFunc(slices.Clone(layers), func(l layer) bool {
		repeated := seen[l.digest]
		seen[l.digest] = true
		return repeated
	})
}

// contents returns the description of the image that is sent to other nodes.
func (o *outline) contents() contents {
	c := contents{Documents: slices.Collect(maps.Values(o.documents)), Sizes: map[string]int64{}}
	for _, l := range o.layers() {
		c.Sizes[l.digest] = l.size
	}
	return c
}
