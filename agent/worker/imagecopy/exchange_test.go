package imagecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a mesh on loopback addresses. The first nodes are managers.
type world struct {
	t     *testing.T
	mu    sync.Mutex
	peers []Peer
	ports map[netip.Addr]int
	runs  map[string]bool // "node name": that node has a task of the image
	specs []string        // the images of services
	// records are those of the managers' store, and down has the IDs of the nodes that are down.
	records []*state.Image
	down    []string
	// stored has the images of the swarm's backups, which only managers read.
	stored *snapshot.ImageStore
	// wrapEngine, if set, changes the engines of the nodes that start from now on.
	wrapEngine func(*fakeEngine) Engine
}

type node struct {
	*Exchange
	engine *fakeEngine
	addr   netip.Addr
	stop   func()
	link   link
}

func newWorld(t *testing.T, managers, workers int) (*world, []*node) {
	w := &world{t: t, ports: map[netip.Addr]int{}, runs: map[string]bool{}}
	var nodes []*node
	for i := range managers + workers {
		w.peers = append(w.peers, Peer{
			ID:       fmt.Sprint("n", i),
			Hostname: fmt.Sprint("host", i),
			Addr:     netip.AddrFrom4([4]byte{127, 0, 1, byte(i + 1)}),
			Manager:  i < managers,
		})
	}
	for i := range w.peers {
		nodes = append(nodes, w.start(i))
	}
	return w, nodes
}

func (w *world) start(i int) *node {
	w.t.Helper()
	self := w.peers[i]
	ln, err := net.Listen("tcp", netip.AddrPortFrom(self.Addr, 0).String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	w.ports[self.Addr] = ln.Addr().(*net.TCPAddr).Port
	w.mu.Unlock()
	n := &node{engine: newFakeEngine(), addr: self.Addr}
	c := Config{
		Engine: n.engine, Listen: func() (net.Listener, error) { return ln, nil },
		Dial: func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
			d := net.Dialer{LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(self.Addr, 0))}
			w.mu.Lock()
			port := uint16(w.ports[to.Addr()])
			w.mu.Unlock()
			conn, err := d.DialContext(ctx, "tcp", netip.AddrPortFrom(to.Addr(), port).String())
			if err != nil {
				return nil, err
			}
			return linkConn{conn, &n.link}, nil
		},
		Peers: func() (out []Peer) {
			for _, p := range w.peers {
				if _, isDown := w.downNode(p.ID); p.ID != self.ID && !isDown {
					out = append(out, p)
				}
			}
			return out
		},
	}
	if w.wrapEngine != nil {
		c.Engine = w.wrapEngine(n.engine)
	}
	c.Dir = filepath.Join(w.t.TempDir(), "layers")
	c.Fetched = &Fetched{Engine: n.engine, Path: filepath.Join(w.t.TempDir(), "fetched")}
	c.Needs = func(keys []string) (needed, known bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return self.Manager && slices.ContainsFunc(w.specs, func(name string) bool {
			return slices.Contains(keys, Key(name))
		}), self.Manager
	}
	if self.Manager {
		c.OffSite = w.offSite
		c.Recorded, c.DownNode = w.recorded, w.downNode
		c.Runs = func(node, name string) bool {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.runs[node+" "+name]
		}
	}
	if n.Exchange, err = New(c); err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			w.t.Error(err)
		}
	})
	w.t.Cleanup(n.stop)
	return n
}

func silent(string) {}

// A worker finds the image of its task and gets it, and can get no other image.
func TestCopyForATask(t *testing.T) {
	t.Parallel()
	w, n := newWorld(t, 2, 2)
	id, data := built(t, "layer", "shop:1")
	n[1].engine.add(id, data, "shop:1")

	w.runs["n2 shop:1"] = true
	found, err := n[2].Find(t.Context(), "shop:1")
	if err != nil || found.ID != id || !found.Local {
		t.Fatalf("found %+v, %v", found, err)
	}
	if _, err := n[2].Copy(t.Context(), id, "shop:1@"+id, silent); err != nil {
		t.Fatal(err)
	}
	if got := n[2].engine.has("shop:1"); got != id {
		t.Errorf("shop:1 is %q there", got)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond)
	defer cancel()
	if found, err := n[3].Find(ctx, "shop:1"); !errors.Is(err, ErrNowhere) {
		t.Errorf("a node without a task of it found %+v, %v", found, err)
	}
	for _, name := range []string{"shop:1", strings.TrimPrefix(id, "sha256:"), id[:20], ""} {
		if _, err := n[3].Copy(t.Context(), name, name, silent); err == nil {
			t.Errorf("%q was enough to get an image", name)
		}
	}
}

func TestDescribe(t *testing.T) {
	_, n := newWorld(t, 2, 0)
	id, data := built(t, "layer")
	n[1].engine.add(id, data, "shop:1", "reg.example/shop:1")
	if d, err := n[0].Describe(t.Context(), "shop:1"); err != nil || string(d.Descriptor.Digest) != id ||
		d.Platforms[0].Architecture != "amd64" {
		t.Errorf("a built image: %+v, %v", d, err)
	}
	pushed := "sha256:" + hashOf("manifest")
	n[1].engine.digests[id] = []string{"reg.example/shop@" + pushed}
	if d, err := n[0].Describe(t.Context(), "reg.example/shop:1"); err != nil || string(d.Descriptor.Digest) != pushed {
		t.Errorf("an image of a registry: %+v, %v", d, err)
	}
	if d, err := n[0].Describe(t.Context(), "other:1"); !errors.Is(err, ErrNowhere) {
		t.Errorf("an image that no node has: %+v, %v", d, err)
	}
}

// A source that sends something else, fails half-way or is gone is replaced by one that works, and leaves nothing
// behind.
func TestCopyFromNextSource(t *testing.T) {
	t.Parallel()
	w, n := newWorld(t, 4, 1)
	id, data := built(t, "layer")
	evil, evilData := built(t, "evil", "nginx:latest")
	for _, m := range n[:4] {
		m.engine.add(id, data)
	}
	n[0].engine.save = func(string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(evilData)), nil }
	n[1].engine.save = func(string) (io.ReadCloser, error) {
		return io.NopCloser(io.MultiReader(bytes.NewReader(data[:len(data)/2]), failing{})), nil
	}
	n[2].stop()
	if _, err := n[4].Copy(t.Context(), id, "", silent); err != nil {
		t.Fatal(err)
	}
	// None of them is sufficient alone, and the error has the reason.
	n[3].stop()
	other := w.start(4)
	_, err := other.Copy(t.Context(), id, "", silent)
	if err == nil || !strings.Contains(err.Error(), "copy from host") {
		t.Errorf("copy without a good source: %v", err)
	}
	if all := other.engine.all(); len(all) != 0 || other.engine.has("nginx:latest") == evil {
		t.Errorf("left behind: %v", all)
	}
}

type failing struct{}

func (failing) Read([]byte) (int, error) { return 0, errors.New("the disk is gone") }

// A full disk is this node's own problem: other sources are not tried, and the error has the engine's text.
func TestCopyToAFullDisk(t *testing.T) {
	_, n := newWorld(t, 2, 1)
	id, data := built(t, "layer")
	n[0].engine.add(id, data)
	n[1].engine.add(id, data)
	n[2].engine.load = errors.New("write /layer.tar: no space left on device")
	if _, err := n[2].Copy(t.Context(), id, "", silent); err == nil ||
		!strings.Contains(err.Error(), "this node's engine does not take it: write /layer.tar: no space left") {
		t.Errorf("%v", err)
	}
	if saves := n[0].engine.saves + n[1].engine.saves; saves != 1 {
		t.Errorf("%d sources were tried", saves)
	}
}

// Many nodes get an image from one that sends a few transfers at a time. The others get it from those.
func TestCopySpreads(t *testing.T) {
	_, n := newWorld(t, 1, 12)
	id, data := built(t, strings.Repeat("layer", 10000))
	n[0].engine.add(id, data)
	var wg sync.WaitGroup
	for _, worker := range n[1:] {
		wg.Go(func() {
			if _, err := worker.Copy(t.Context(), id, "", silent); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
}

func TestNames(t *testing.T) {
	id := "sha256:" + hashOf("x")
	for in, want := range map[string][3]string{ // Name, DigestOf, tagOf
		"nginx":                   {"nginx:latest", "", "nginx:latest"},
		"nginx:1":                 {"nginx:1", "", "nginx:1"},
		"docker.io/library/nginx": {"nginx:latest", "", "nginx:latest"},
		"nginx:1@" + id:           {"nginx:1@" + id, id, "nginx:1"},
		"nginx@" + id:             {"nginx@" + id, id, ""},
		id:                        {id, id, ""},
		"example.org:5000/a/b":    {"example.org:5000/a/b:latest", "", "example.org:5000/a/b:latest"},
		"Not A Name":              {"Not A Name", "", ""},
	} {
		if got := [3]string{Name(in), DigestOf(in), tagOf(in)}; got != want {
			t.Errorf("%s: got %v, want %v", in, got, want)
		}
	}
}
