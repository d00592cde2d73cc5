package imagecopy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// large is the size of the tests' large layers. Everything else that a transfer needs is less than overhead.
const large, overhead = 1 << 20, 20 << 10

var base, assets = noise(1, large), noise(2, large)

func withStore(n *node) { n.cfg.Layers = fakeStore{engine: n.engine} }

// checkCopy copies an image, and expects exactly these layers in the engine, and nothing in the node's directory.
func (n *node) checkCopy(t *testing.T, id string, layers ...string) {
	t.Helper()
	own, err := n.Copy(t.Context(), id, "", silent)
	if err != nil {
		t.Fatal(err)
	}
	if _, got := (fakeStore{engine: n.engine}).layers(own); !slices.Equal(got, layers) {
		t.Errorf("the engine has %d layers, or other ones", len(got))
	}
	n.checkNothingStaged(t)
}

func (n *node) checkNothingStaged(t *testing.T) {
	t.Helper()
	if left, _ := os.ReadDir(n.cfg.Dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func (n *node) checkReceived(t *testing.T, least, most int64) {
	t.Helper()
	if got := n.link.received.Load(); got < least || got > most+overhead {
		t.Errorf("%d bytes have arrived, and not %d to %d", got, least, most)
	}
}

// Whatever the engines are, a node gets only the layers that it lacks, and gets them compressed.
func TestOnlyMissingLayers(t *testing.T) {
	t.Parallel()
	type format func(...string) (string, []byte)
	containerd := func(n *node) { n.engine.containerd = true }
	for name, tt := range map[string]struct {
		from, to  func(*node)
		sent, had format
	}{
		"classic":               {sent: layered, had: layered},
		"built-in":              {from: withStore, to: withStore, sent: layered, had: layered},
		"containerd":            {from: containerd, to: containerd, sent: layeredOCI, had: layeredOCI},
		"containerd to classic": {from: containerd, sent: layeredOCI, had: layered},
		"classic to containerd": {to: containerd, sent: layered, had: layeredOCI},
		"it reads all layers":   {to: func(n *node) { n.engine.readsAll = true }, sent: layered, had: layered},
	} {
		t.Run(name, func(t *testing.T) {
			_, n := newWorld(t, 1, 1)
			for i, set := range []func(*node){tt.from, tt.to} {
				if set != nil {
					set(n[i])
				}
			}
			layers := []string{base, strings.Repeat("a new line\n", large/11), "", "the last layer"}
			layers[2] = layers[1]
			id, data := tt.sent(layers...)
			n[0].engine.add(id, data)
			n[1].engine.add(tt.had(base, "an old line"))
			n[1].checkCopy(t, id, layers...)
			n[1].checkReceived(t, 0, 0)
		})
	}
}

// A layer above the changed one comes from the node's own engine.
func TestLayerAboveAChange(t *testing.T) {
	_, n := newWorld(t, 1, 1)
	id, data := layered(base, "new", assets)
	n[0].engine.add(id, data)
	n[1].engine.add(layered(base, "old", assets))
	n[1].checkCopy(t, id, base, "new", assets)
	n[1].checkReceived(t, 0, 0)
}

// Services with the same image share one transfer, and images with the same base share that.
func TestCopiesShareLayers(t *testing.T) {
	t.Parallel()
	_, n := newWorld(t, 1, 1)
	var wg sync.WaitGroup
	for _, top := range []string{"web", "api"} {
		id, data := layered(base, top)
		n[0].engine.add(id, data)
		for i := range 3 {
			wg.Go(func() {
				name := fmt.Sprint(top, ":", i)
				if _, err := n[1].Copy(t.Context(), id, name, silent); err != nil || n[1].engine.has(name) != id {
					t.Errorf("%s is %q: %v", name, n[1].engine.has(name), err)
				}
			})
		}
	}
	wg.Wait()
	n[1].checkReceived(t, large, large)
}

// A source saves an image once for all nodes.
func TestOneSaveForAllNodes(t *testing.T) {
	_, n := newWorld(t, 1, 3)
	id, data := layered("base", "top")
	n[0].engine.add(id, data)
	for _, worker := range n[1:] {
		worker.checkCopy(t, id, "base", "top")
	}
	if n[0].engine.saves != 1 {
		t.Errorf("it has saved the image %d times", n[0].engine.saves)
	}
	n[0].checkNothingStaged(t)
}

// lost bounds what an interruption costs: zstd's unfinished block, and what was in buffers.
const lost = 256 << 10

var errCut = errors.New("the cable is cut")

// A transfer goes on where it was interrupted: as often as it takes, and with another source if the first is gone.
func TestResume(t *testing.T) {
	t.Parallel()
	_, n := newWorld(t, 2, 1)
	layer := noise(3, 4*large)
	id, data := layered(layer)
	n[0].engine.add(id, data)
	n[1].engine.add(id, data)
	withStore(n[0])
	var cuts atomic.Int64
	var gone atomic.Value
	n[2].link.fault = func(from net.Addr, received int64) error {
		if gone.Load() == from.String() {
			return errCut
		}
		if received < (cuts.Load()+1)*large {
			return nil
		}
		gone.CompareAndSwap(nil, from.String())
		cuts.Add(1)
		return errCut
	}
	n[2].checkCopy(t, id, layer)
	n[2].checkReceived(t, 4*large, 4*large+cuts.Load()*lost)
	if cuts.Load() <= maxTries {
		t.Errorf("only %d interruptions", cuts.Load())
	}
}

// interrupt ends a transfer in the middle of a large layer.
func (n *node) interrupt(t *testing.T, id string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	n.link.fault = func(_ net.Addr, received int64) error {
		if received > 3*large/4 && ctx.Err() == nil {
			cancel()
			return errCut
		}
		return nil
	}
	if _, err := n.Copy(ctx, id, "", silent); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

// What a cancelled copy has brought serves the next one, also after a restart, and is removed if none comes.
func TestStagedLayers(t *testing.T) {
	t.Parallel()
	id, data := layered(base)
	for name, tt := range map[string]struct {
		after       time.Duration
		tight, lies bool
		least, most int64
	}{
		"soon":                  {after: keepStaged / 2, most: large / 2},
		"late":                  {after: 2 * keepStaged, least: large, most: large},
		"on a nearly full disk": {after: keepStaged / 2, tight: true, least: large, most: large},
		"from a node that lied": {lies: true, least: large, most: large + large/2},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 1, 1)
			n[0].engine.add(id, data)
			if tt.lies {
				n[0].cfg.Layers = fakeStore{n[0].engine, func(string) string { return assets }}
			}
			n[1].interrupt(t, id)
			n[0].stop()
			w.start(0).engine.add(id, data)
			next := w.start(1)
			if err := os.Rename(n[1].cfg.Dir, next.cfg.Dir); err != nil {
				t.Fatal(err)
			}
			if err := next.Collect(t.Context(), tt.tight, time.Now().Add(tt.after)); err != nil {
				t.Fatal(err)
			}
			next.checkCopy(t, id, base)
			next.checkReceived(t, tt.least, tt.most)
		})
	}
}

// Not even an engine that verifies nothing gets a wrong layer.
func TestWrongLayer(t *testing.T) {
	_, n := newWorld(t, 1, 1)
	id, data := layered("the layer")
	n[0].engine.add(id, data)
	n[0].cfg.Layers = fakeStore{n[0].engine, strings.ToUpper}
	n[1].engine.load = errors.New("the engine was asked")
	if _, err := n[1].Copy(t.Context(), id, "", silent); !errors.Is(err, errWrongLayer) {
		t.Error(err)
	}
	n[1].checkNothingStaged(t)
}

// If either disk has no room for single layers, the whole archive is sent.
func TestWholeArchives(t *testing.T) {
	t.Parallel()
	for _, side := range []int{0, 1} {
		t.Run(fmt.Sprint("a small disk on node ", side), func(t *testing.T) {
			_, n := newWorld(t, 1, 1)
			n[side].staging.free = func(string) (int64, error) { return diskReserve, nil }
			id, data := layered(base, "new")
			n[0].engine.add(id, data)
			n[1].engine.add(layered(base, "old"))
			n[1].checkCopy(t, id, base, "new")
			n[1].checkReceived(t, large, large)
		})
	}
}

// A layer is served only as a part of an image whose full ID the caller knows.
func TestLayersNeedTheImage(t *testing.T) {
	_, n := newWorld(t, 1, 1)
	known, data := layered("public")
	n[0].engine.add(known, data)
	n[0].engine.add(layered("secret"))
	secret, public := digestOf([]byte("secret")), digestOf([]byte("public"))
	for path, served := range map[string]bool{
		known + "?layer=" + public + "@0":      true,
		known + "?layer=" + secret + "@0":      false,
		secret + "?layer=" + secret + "@0":     false,
		known[:20] + "?layer=" + public + "@0": false,
		known + "?layer=" + public + "@-1":     false,
		known + "?layer=" + public + "@7":      false,
	} {
		resp, err := n[1].request(t.Context(), http.MethodGet, n[0].addr, pathLayers+path)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if got := resp.StatusCode == http.StatusOK && len(body) > 0; got != served {
			t.Errorf("%s: %s, %q", path, resp.Status, body)
		}
	}
}

func TestProgressOfLayers(t *testing.T) {
	_, n := newWorld(t, 1, 1)
	id, data := layered(base, strings.Repeat("x", 3000))
	n[0].engine.add(id, data)
	n[1].engine.add(layered(base))
	var messages []string
	if _, err := n[1].Copy(t.Context(), id, "", func(m string) { messages = append(messages, m) }); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(messages, func(m string) bool {
		return strings.HasPrefix(m, "copying 1 of the image's 2 layers from host0: ") && strings.HasSuffix(m, " of 3kB")
	}) {
		t.Errorf("%q", messages)
	}
}

// A manager has nodes prefetch only what no registry has, and a worker cannot ask for that.
func TestPrefetch(t *testing.T) {
	_, n := newWorld(t, 1, 2)
	built, data := layered("built")
	n[0].engine.add(built, data, "built:1")
	pulled, data := layered("pulled")
	n[0].engine.add(pulled, data, "pulled:1")
	n[0].engine.digests[pulled] = []string{"pulled@" + built}
	own, data := layered("a worker's")
	n[2].engine.add(own, data, "own:1")
	for _, from := range []*node{n[0], n[2]} {
		u := &Unpublished{Exchange: from.Exchange, HidesOrigin: func(context.Context) bool { return false }}
		for _, name := range []string{"built:1", "pulled:1", "own:1"} {
			u.Prefetch(t.Context(), name, []string{"gone", "n1"}, nil)
		}
	}
	if got := n[1].engine.all(); !slices.Equal(got, []string{built}) || n[1].engine.has("built:1") != built {
		t.Errorf("the node has %v", got)
	}
}

// FuzzOutline: whatever a source says, the outline has only files that hashes lead to, under safe names.
func FuzzOutline(f *testing.F) {
	config := configOf([]string{"layer"})
	layer := descriptor{Digest: digestOf([]byte("layer"))}
	manifest := encoded(document{Config: descriptor{Digest: digestOf([]byte(config))}, Layers: []descriptor{layer}})
	sizes := encoded(map[string]int{layer.Digest: 5, "sha256:../x": 1})
	f.Add([]byte(config), []byte("{}"), sizes)
	f.Add([]byte(manifest), []byte(config), sizes)
	f.Add([]byte(`{"rootfs":{"diff_ids":["sha256:../x"]}}`), []byte(nil), sizes)
	f.Fuzz(func(t *testing.T, root, other []byte, sizes string) {
		c := contents{Documents: [][]byte{other, root}}
		_ = json.Unmarshal([]byte(sizes), &c.Sizes)
		o, err := outlineOf(digestOf(root), c)
		if err != nil {
			return
		}
		for _, l := range o.layers() {
			if !validID(l.digest) || !validID(l.diffID) || l.size < 0 {
				t.Errorf("the layer %+v", l)
			}
		}
		for _, have := range []inventory{{}, {hasManifests: true}} {
			files, err := planLoad(o, have).smallFiles()
			if err != nil {
				t.Fatal(err)
			}
			for name, data := range files {
				if strings.HasPrefix(name, "blobs/") && name != blobFile(digestOf(data)) {
					t.Errorf("the file %s", name)
				}
			}
		}
	})
}
