package imagecopy

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/docker/docker/api/types/system"
)

func (e *fakeEngine) Info(context.Context) (info system.Info, _ error) {
	if e.containerd {
		info.DriverStatus = [][2]string{{"driver-type", "io.containerd.snapshotter.v1"}}
	}
	return info, nil
}

func encoded(v any) string {
	data, _ := json.Marshal(v)
	return string(data)
}

func packed(files map[string]string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		_ = w.WriteHeader(fileHeader(name, int64(len(files[name]))))
		_, _ = io.WriteString(w, files[name])
	}
	_ = w.Close()
	return b.Bytes()
}

func configOf(layers []string) string {
	diffIDs := []string{}
	for _, l := range layers {
		diffIDs = append(diffIDs, digestOf([]byte(l)))
	}
	return encoded(map[string]any{"rootfs": map[string]any{"diff_ids": diffIDs}})
}

// layered is an image with several layers in the format of Docker's classic store.
func layered(layers ...string) (id string, data []byte) {
	files, m := map[string]string{"config": configOf(layers)}, manifest{Config: "config"}
	for i, l := range layers {
		files[fmt.Sprint(i)], m.Layers = l, append(m.Layers, fmt.Sprint(i))
	}
	files[fileManifest] = encoded([]manifest{m})
	return digestOf([]byte(files["config"])), packed(files)
}

// layeredOCI is like layered for containerd's store, which keeps layers compressed.
func layeredOCI(layers ...string) (id string, data []byte) { return compressedOCI(gzipped, layers...) }

func gzipped(layer string) string {
	var b strings.Builder
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, layer)
	_ = w.Close()
	return b.String()
}

func compressedOCI(compress func(string) string, layers ...string) (id string, data []byte) {
	files := map[string]string{}
	blob := func(text string) descriptor {
		d := descriptor{Digest: digestOf([]byte(text)), Size: int64(len(text))}
		files[d.file()] = text
		return d
	}
	var blobs []descriptor
	for _, l := range layers {
		blobs = append(blobs, blob(compress(l)))
	}
	m := blob(encoded(map[string]any{"config": blob(configOf(layers)), "layers": blobs}))
	files[fileIndex] = encoded(map[string]any{"manifests": []descriptor{m}})
	return m.Digest, packed(files)
}

func inflated(layer string) string {
	r, err := gzip.NewReader(strings.NewReader(layer))
	if err != nil {
		return layer
	}
	data, _ := io.ReadAll(r)
	return string(data)
}

// layersIn returns the diffIDs and the contents of an image's layers, or nil if its archive lacks one of them.
func layersIn(data []byte, id string) (diffIDs, layers []string) {
	c, files := contents{Sizes: map[string]int64{}}, map[string]string{}
	for in := tar.NewReader(bytes.NewReader(data)); ; {
		h, err := in.Next()
		if err != nil {
			break
		}
		b := make([]byte, h.Size)
		if _, err := io.ReadFull(in, b); err != nil {
			break
		}
		digest := digestOf(b)
		c.Documents = append(c.Documents, b)
		c.Sizes[digest] = h.Size
		files[digest] = string(b)
	}
	o, err := outlineOf(id, c)
	if err != nil {
		return nil, nil
	}
	v, _ := o.own()
	for _, l := range v.layers {
		diffIDs, layers = append(diffIDs, l.diffID), append(layers, inflated(files[l.digest]))
	}
	return diffIDs, layers
}

// completed verifies the layers of an image in an archive, and returns the archive that the engine saves of it. Like
// Docker's classic store, it does not read the lowest layers if it has them.
func (e *fakeEngine) completed(m manifest, files map[string]string) ([]byte, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var config document
	if json.Unmarshal([]byte(files[m.Config]), &config) != nil || len(config.RootFS.DiffIDs) != len(m.Layers) {
		return nil, errors.New("layers length mismatch")
	}
	var chain []string
	for i, diffID := range config.RootFS.DiffIDs {
		chain = append(chain, diffID.String())
		layer := inflated(files[m.Layers[i]])
		for id, data := range e.images {
			diffIDs, layers := layersIn(data, id)
			skips := !e.containerd && !e.readsAll
			if skips && len(diffIDs) > i && slices.Equal(diffIDs[:i+1], chain) {
				layer = layers[i]
			}
		}
		if digestOf([]byte(layer)) != diffID.String() {
			return nil, fmt.Errorf("invalid diffID for layer %d", i)
		}
		files[m.Layers[i]] = layer
	}
	if e.containerd {
		var blobs []descriptor
		for _, diffID := range chain {
			blobs = append(blobs, descriptor{Digest: diffID})
		}
		config := descriptor{Digest: digestOf([]byte(files[m.Config]))}
		files["made"] = encoded(map[string]any{"config": config, "layers": blobs})
	}
	return packed(files), nil
}

// fakeStore reads single layers of an engine's images, like the built-in engine. change may replace a layer.
type fakeStore struct {
	engine *fakeEngine
	change func(layer string) string
}

func (s fakeStore) layers(id string) (diffIDs, layers []string) {
	s.engine.mu.Lock()
	defer s.engine.mu.Unlock()
	return layersIn(s.engine.images[id], id)
}

func (s fakeStore) Layers(_ context.Context, id string) (config []byte, sizes []int64, _ error) {
	_, layers := s.layers(id)
	for _, l := range layers {
		sizes = append(sizes, int64(len(l)))
	}
	return []byte(configOf(layers)), sizes, nil
}

func (s fakeStore) WriteLayer(_ context.Context, w io.Writer, id, diffID string) error {
	diffIDs, layers := s.layers(id)
	layer := layers[slices.Index(diffIDs, diffID)]
	if s.change != nil {
		layer = s.change(layer)
	}
	_, err := io.WriteString(w, layer)
	return err
}

// noise returns bytes that cannot be compressed.
func noise(seed byte, size int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return string(b)
}

// link counts the bytes that a node receives in answers. It calls fault, if set, before each read.
type link struct {
	received atomic.Int64
	fault    func(from net.Addr, received int64) error
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Read(b []byte) (int, error) {
	if fault := c.link.fault; fault != nil {
		if err := fault(c.RemoteAddr(), c.link.received.Load()); err != nil {
			return 0, err
		}
	}
	n, err := c.Conn.Read(b)
	c.link.received.Add(int64(n))
	return n, err
}
