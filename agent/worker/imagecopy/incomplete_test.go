package imagecopy

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/klauspost/compress/zstd"
)

// addWithout gives the engine an image of containerd's store, whose archive lacks one blob.
func (e *fakeEngine) addWithout(t *testing.T, id string, data []byte, blob string) {
	e.containerd = true
	e.add(id, data)
	files := filesOf(t, data)
	delete(files, blobFile(digestOf([]byte(blob))))
	e.images[id] = packed(files)
}

// The error blames the source, and the engine gets nothing of the image.
func TestIncompleteSource(t *testing.T) {
	inBothWays(t, "copy", func(t *testing.T, n []*node) {
		id, data := layeredOCI("base", "top")
		n[0].engine.addWithout(t, id, data, gzipped("base"))
		n[1].engine.containerd = true
		_, err := n[1].Copy(t.Context(), id, "", silent)
		if !errors.Is(err, errIncomplete) || !strings.HasPrefix(err.Error(), "copy from host0: ") {
			t.Error(err)
		}
		if got := n[1].engine.all(); len(got) > 0 {
			t.Errorf("the engine has %v", got)
		}
	})
}

// A manager with a part of the image is no holder, and does not hide a worker that has all of it.
func TestIncompleteIsNoHolder(t *testing.T) {
	for name, tt := range map[string]struct {
		manifests []dockerimage.ManifestSummary
		saves     int
	}{
		"a save shows it": {saves: 1},
		"the engine says it": {manifests: []dockerimage.ManifestSummary{
			{Kind: dockerimage.ManifestKindImage}, {Kind: dockerimage.ManifestKindAttestation, Available: true},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			_, n := newWorld(t, 1, 2)
			id, data := layeredOCI("base", "top")
			n[0].engine.addWithout(t, id, data, gzipped("base"))
			n[0].engine.manifests = tt.manifests
			n[1].engine.add(id, data)
			n[1].engine.manifests = []dockerimage.ManifestSummary{{}, {Available: true}}
			n[2].checkCopy(t, id, "base", "top")
			if n[0].engine.saves != tt.saves {
				t.Errorf("the manager has saved the image %d times", n[0].engine.saves)
			}
			found := n[2].holders(t.Context(), []netip.Addr{n[0].addr, n[1].addr}, id)
			if len(found) != 1 || found[0].addr != n[1].addr {
				t.Errorf("the holders are %v", found)
			}
		})
	}
}

// A manager's incomplete image is neither the first copy nor the second.
func TestIncompleteIsNoCopy(t *testing.T) {
	_, n := newWorld(t, 1, 2)
	id, data := layeredOCI("base", "top")
	n[0].engine.addWithout(t, id, data, gzipped("base"))
	n[0].engine.manifests = []dockerimage.ManifestSummary{{Kind: dockerimage.ManifestKindImage}}
	n[1].engine.add(id, data)
	n[2].engine.containerd = true
	s := &SecondNodes{Exchange: n[0].Exchange, Self: "n0", NeedsLogin: func(string) bool { return true }}
	for range 2 { // a new name waits for the second round
		s.Check(t.Context(), []string{"shop:1@" + id}, time.Now())
	}
	if n[2].engine.has(id) == "" {
		t.Errorf("one node has the whole image; lone: %v", s.Lone(time.Now()))
	}
}

// Large attestations can leave no room for an image's configuration among the documents. That proves nothing missing.
func TestCrowdedIsNotIncomplete(t *testing.T) {
	id, data := layeredOCI("base")
	files := filesOf(t, data)
	root := files[blobFile(id)]
	crowded := []file{
		{name: blobFile(id), data: root}, {name: "sbom", data: "{" + strings.Repeat(" ", maxDocument-len(root)-1)},
	}
	delete(files, blobFile(id))
	for name, text := range files {
		crowded = append(crowded, file{name: name, data: text})
	}
	data = archive(t, crowded...)
	if _, err := repack(io.Discard, bytes.NewReader(data), id); err != nil {
		t.Error(err)
	}
	_, n := newWorld(t, 1, 0)
	n[0].engine.add(id, data)
	if _, err := n[0].open(t.Context(), Image{ID: id}, 0); err == nil || errors.Is(err, errIncomplete) {
		t.Errorf("its layers: %v", err)
	}
}

// Own layers are found in any compression, and behind a layer or an image that cannot be read.
func TestOwnLayersDespiteFaults(t *testing.T) {
	t.Parallel()
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	inZstd := func(layer string) string { return string(encoder.EncodeAll([]byte(layer), nil)) }
	firstUnreadable := func(layer string) string {
		if layer == "first" {
			return "in an unknown compression"
		}
		return gzipped(layer)
	}
	layers := []string{"first", base, "new"}
	for name, has := range map[string]func(*testing.T, *fakeEngine){
		"zstd": func(_ *testing.T, e *fakeEngine) { e.add(compressedOCI(inZstd, "first", base, "old")) },
		"an unreadable layer": func(_ *testing.T, e *fakeEngine) {
			e.add(compressedOCI(firstUnreadable, "first", base, "old"))
		},
		"an incomplete image": func(t *testing.T, e *fakeEngine) {
			id, data := compressedOCI(inZstd, "first", base, "other")
			e.addWithout(t, id, data, inZstd(base))
			e.add(layeredOCI(base, "old"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, n := newWorld(t, 1, 1)
			id, data := layered(layers...)
			n[0].engine.add(id, data)
			n[1].engine.containerd = true
			has(t, n[1].engine)
			n[1].checkCopy(t, id, layers...)
			n[1].checkReceived(t, 0, 0)
		})
	}
}
