package imagecopy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"

	dockerimage "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/state"
)

// Port is the port at the mesh addresses on which nodes serve images.
const Port = meshport.Images

// Engine has the functions of a container engine for images (client.Client).
type Engine interface {
	Tagger
	ImageSave(ctx context.Context, ids []string, o ...client.ImageSaveOption) (io.ReadCloser, error)
	ImageLoad(ctx context.Context, archive io.Reader, o ...client.ImageLoadOption) (dockerimage.LoadResponse, error)
}

// Peer is another node that is not down.
type Peer struct {
	ID, Hostname string
	// Addr is the node's address in the mesh.
	Addr    netip.Addr
	Manager bool
}

// Config is what an Exchange needs.
type Config struct {
	Engine Engine
	// Layers is set if the engine can read single layers. Any other engine saves the whole image for that.
	Layers LayerStore
	// Dir is the directory in which layers are staged during a transfer.
	Dir string
	// Listen opens the listener that other nodes reach (netstack.ListenPeers).
	Listen func() (net.Listener, error)
	// Dial connects to another node (netstack.DialPeer).
	Dial  func(ctx context.Context, to netip.AddrPort) (net.Conn, error)
	Peers func() []Peer
	// Runs reports whether a node has a task whose service uses the image with this name. If nil, find requests are
	// rejected.
	Runs func(nodeID, name string) bool
	// Recorded returns the swarm's record of the image that a name means (state.View.Image), and DownNode the name of
	// a node if it is down. Both may be nil.
	Recorded func(name string) *state.Image
	DownNode func(nodeID string) (name string, isDown bool)
	// OffSite opens an image in the swarm's backups, or returns snapshot.ErrNoImage. BackupID returns the ID that they
	// give a name, or "". Both may be nil.
	OffSite  func(ctx context.Context, id string) (*snapshot.ImageReader, error)
	BackupID func(name string) string
	// Needs reports whether a service needs an image with one of the keys (Key), and whether this node can know that.
	// Fetched is the record of what this node has fetched. Both are only required for Collect.
	Needs    func(keys []string) (needed, known bool)
	Fetched  *Fetched
	Logger   *slog.Logger
	Registry prometheus.Registerer
}

// Exchange is a node's part in the exchange of images. Its methods are safe for concurrent use.
type Exchange struct {
	cfg       Config
	log       *slog.Logger
	http      *http.Client
	transfers *prometheus.CounterVec
	// received counts the bytes of images from other nodes, as they are sent.
	received prometheus.Counter

	downloads chan struct{} // slots for transfers to this node
	uploads   chan struct{} // slots for transfers to other nodes
	keeping   chan struct{} // the slot for fetching an image as its second node

	copying    claims // the images that are being copied to this node, by ID
	staging    staging
	saved      savedImages
	inspected  inspections
	incomplete incompleteImages
	pusher     *pusher // nil unless the engine may be Docker

	mu sync.Mutex
	// recipients are the nodes that have recently got an image from here, by the image's ID.
	recipients map[string][]netip.Addr
	// uploadsTo counts the transfers in progress, by node.
	uploadsTo map[netip.Addr]int
}

// Limits for transfers at a time: to this node, to other nodes, to a single other node.
const (
	maxDownloads = 2
	maxUploads   = 4
	maxPerNode   = 2
)

// New checks cfg.
func New(cfg Config) (*Exchange, error) {
	reachesPeers := cfg.Listen != nil && cfg.Dial != nil && cfg.Peers != nil
	if cfg.Engine == nil || cfg.Dir == "" || !reachesPeers {
		return nil, errors.New("image exchange: an engine, a directory, a way to other nodes and their list are needed")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	x := &Exchange{
		cfg: cfg, log: cfg.Logger.With("component", "image"),
		downloads: make(chan struct{}, maxDownloads), uploads: make(chan struct{}, maxUploads),
		keeping:    make(chan struct{}, 1),
		staging:    staging{dir: cfg.Dir, free: freeSpace},
		recipients: map[string][]netip.Addr{}, uploadsTo: map[netip.Addr]int{},
		transfers: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "meshswarm_image_transfers_total",
			Help: "Images copied between nodes, by direction (in, out) and result.",
		}, []string{"direction", "result"}),
		received: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "meshswarm_image_received_bytes_total",
			Help: "Bytes of images received from other nodes, after compression.",
		}),
	}
	x.pusher = newPusher(cfg, &x.staging, x.log)
	x.http = meshport.Client{Dial: meshport.ByAddr(cfg.Dial), AnswerTime: answerTimeout}.HTTP(0)
	if cfg.Registry != nil {
		if err := errors.Join(cfg.Registry.Register(x.transfers), cfg.Registry.Register(x.received)); err != nil {
			return nil, err
		}
	}
	return x, nil
}

// Run serves the requests of other nodes until ctx ends.
func (x *Exchange) Run(ctx context.Context) error {
	defer x.saved.dropUnused()
	errorLog := slog.NewLogLogger(x.log.Handler(), slog.LevelDebug)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return meshport.Serve(ctx, Port, x.cfg.Listen, x.routes(), errorLog) })
	if f := x.cfg.Fetched; f != nil {
		g.Go(func() error {
			f.watch(ctx)
			return nil
		})
	}
	if x.pusher != nil {
		g.Go(func() error {
			x.pusher.run(ctx)
			return nil
		})
	}
	return g.Wait()
}

// peer returns the node with an address in the mesh.
func (x *Exchange) peer(addr netip.Addr) (Peer, bool) {
	for _, p := range x.cfg.Peers() {
		if p.Addr == addr {
			return p, true
		}
	}
	return Peer{}, false
}
