package snapshot

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/meshswarm/meshswarm/state/reason"
)

// ErrNotFound is wrapped by errors about a snapshot, or a volume in it, that is not there.
var ErrNotFound = errors.New("not found")

// ErrNoPath is the ErrNotFound for a path that Extract is asked for.
var ErrNoPath = fmt.Errorf("%w", ErrNotFound)

// ErrSuperseded is wrapped by the error that a former holder gets from a repository with newer snapshots.
var ErrSuperseded = errors.New("there are newer snapshots, from another holder")

// Volume is a volume in a snapshot.
type Volume struct {
	Name   string            `json:"Name"`
	Labels map[string]string `json:"Labels,omitempty"`
}

// Header describes a snapshot. It is the same in every repository that has the snapshot.
type Header struct {
	// The caller of Commit sets these. Time is the instant that the snapshot shows, and Node is the holder's name.
	Epoch    uint64    `json:"Epoch"`
	Time     time.Time `json:"Time"`
	Node     string    `json:"Node,omitempty"`
	Services []string  `json:"Services,omitempty"`
	Volumes  []Volume  `json:"Volumes"`
	// Reason says why an unscheduled snapshot was taken. Retention keeps the latest few of those, and all that are
	// Kept.
	Reason string `json:"Reason,omitempty"`
	Kept   bool   `json:"Kept,omitempty"`
	// Reasons holds the code and the private parts of Reason. Stored headers may lack it.
	Reasons reason.Table `json:"Reasons,omitempty"`
	// Postgres and WAL are set only if the set asks for WAL. WAL is nil if no run continues the snapshot.
	Postgres *Postgres `json:"Postgres,omitempty"`
	WAL      *WALStart `json:"WAL,omitempty"`

	Version int    `json:"Version"`
	ID      string `json:"ID"`
	Set     string `json:"Set"`
	// Sequence orders the snapshots of an epoch, also if the holder's clock was set back.
	Sequence int64 `json:"Sequence"`
	// Files counts the entries, Size the bytes of files without holes, and Changed those that the passes have brought.
	Files   int64 `json:"Files"`
	Size    int64 `json:"Size"`
	Changed int64 `json:"Changed"`
	// Root leads to the manifest in two steps: its blocks contain the hashes of the manifest's blocks.
	Root []Hash `json:"Root"`
}

// Why returns the reason for an unscheduled snapshot, and the zero Reason for others.
func (h *Header) Why() reason.Reason { return h.Reasons.Of(h.Reason).Reason }

// Has reports whether the snapshot contains a volume.
func (h *Header) Has(volume string) bool {
	return slices.ContainsFunc(h.Volumes, func(v Volume) bool { return v.Name == volume })
}

// SameFiles reports whether two snapshots have the same volumes and files, and are continued by the same WAL.
func (h *Header) SameFiles(other *Header) bool {
	return slices.Equal(h.Root, other.Root) && reflect.DeepEqual(h.Volumes, other.Volumes) && h.Run() == other.Run()
}

// NewestFirst orders the snapshots of one set.
func NewestFirst(a, b Header) int {
	return cmp.Or(cmp.Compare(b.Epoch, a.Epoch), cmp.Compare(b.Sequence, a.Sequence), cmp.Compare(b.ID, a.ID))
}

// ValidID reports whether a text has the form of a snapshot's ID.
func ValidID(id string) bool { return len(id) == 12 && strings.Trim(id, "0123456789abcdef") == "" }

func parseHeader(raw []byte) (h Header, err error) {
	err = json.Unmarshal(raw, &h)
	if h.Version > Version {
		return h, fmt.Errorf("a snapshot has format %d: %w", h.Version, ErrVersion)
	}
	isComplete := h.Version == Version && ValidID(h.ID) && len(h.Volumes) > 0
	if err != nil || !isComplete {
		return h, damaged("the header of a snapshot is malformed")
	}
	if h.WAL != nil && !h.WAL.valid() {
		return h, damaged("the header of a snapshot has a malformed WAL")
	}
	return h, nil
}

// Repository has the snapshots of one set of volumes. It is safe for concurrent use: readers never wait for writers,
// and a Writer, an incoming copy and Prune take turns. Keep one Repository for each place, because it remembers the
// index and enforces those turns.
type Repository struct {
	backend backend
	sealer  sealer
	set     string
	// dir is the directory of a repository on a node, and empty off-site. There, setDir is the set's part of the names.
	dir, setDir string
	space       func(dir string) (free, total uint64)

	writing gate
	pruned  pruneState // guarded by writing
	tail    walTail    // WAL does not wait for writing

	mu      sync.Mutex
	blocks  *blockStore       // the one that was used last
	reading *blockStore       // see storeForReading
	headers map[string]Header // by the names of their objects
	pinned  map[*Header]bool  // being read
	asked   map[string]asked  // being read by other nodes, by ID
	walEnds map[walObject]WALPoint
}

// OpenDir returns a node's repository for a set. The directory is created by the first write.
func OpenDir(dir, set string) *Repository {
	r := newRepository(ownDisk{directory{root: dir}, filepath.Join(dir, "snapshots")}, sealer{}, set)
	r.dir, r.space = dir, space
	return r
}

func newRepository(b backend, s sealer, set string) *Repository {
	return &Repository{backend: b, sealer: s, set: set, writing: make(gate, 1), pinned: map[*Header]bool{},
		asked: map[string]asked{}}
}

// ReadOnly reports whether each change fails with ErrReadOnly.
func (r *Repository) ReadOnly() bool {
	_, is := r.backend.(readOnly)
	return is
}

func (r *Repository) isOffSite() bool { return r.dir == "" }

// store is cachedStore with a fresh index.
func (r *Repository) store(ctx context.Context, epoch uint64) (*blockStore, error) {
	s := r.cachedStore(epoch)
	return s, s.refresh(ctx)
}

// cachedStore returns the blocks that the snapshots of an epoch use. Off-site, each epoch has its own: nothing can stop
// a former holder there, so it must not be able to remove a block that its successor relies on. See inherit.
func (r *Repository) cachedStore(epoch uint64) *blockStore {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.blocks == nil || r.blocks.prefix != r.packPrefix(epoch) {
		r.blocks = r.newStore(epoch)
		r.reading = nil // its readers keep it, and after them its index would only take memory
	}
	return r.blocks
}

// storeForReading is cachedStore for a reader. Off-site, unless that store is already in use, it returns a separate one
// that relies on the pack index. No writer ever sees that one.
func (r *Repository) storeForReading(epoch uint64) *blockStore {
	if !r.isOffSite() {
		return r.cachedStore(epoch)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range []*blockStore{r.blocks, r.reading} {
		if s != nil && s.prefix == r.packPrefix(epoch) {
			return s
		}
	}

	r.reading = r.newStore(epoch)
	r.reading.usesPackIndex = true
	return r.reading
}

func (r *Repository) newStore(epoch uint64) *blockStore {
	s := &blockStore{backend: r.backend, sealer: r.sealer, prefix: r.packPrefix(epoch), refreshing: make(gate, 1)}
	if r.isOffSite() {
		s.indexPrefix = "index/" + r.setDir + strconv.FormatUint(epoch, 10) + "/"
		s.reads = semaphore.NewWeighted(parallelOffSite)
	}
	return s
}

func (r *Repository) packPrefix(epoch uint64) string {
	if r.isOffSite() {
		return "packs/" + r.setDir + strconv.FormatUint(epoch, 10) + "/"
	}
	return "packs/"
}

func (r *Repository) headerName(id string) string { return "snapshots/" + r.setDir + id }

// Snapshots returns the headers, the newest first. It leaves out damaged ones, which Prune reports.
func (r *Repository) Snapshots(ctx context.Context) ([]Header, error) {
	headers, _, err := r.list(ctx)
	return headers, err
}

// list is Snapshots, and also returns the names of the headers that cannot be read.
func (r *Repository) list(ctx context.Context) (headers []Header, unreadable []string, err error) {
	sizes, err := r.backend.list(ctx, r.headerName(""))
	if err != nil {
		return nil, nil, err
	}
	return r.readHeaders(ctx, sizes)
}

// readHeaders is list for the objects that a listing has returned.
func (r *Repository) readHeaders(
	ctx context.Context, sizes map[string]int64,
) (headers []Header, unreadable []string, err error) {
	r.mu.Lock()
	known := r.headers // never changed, only replaced
	r.mu.Unlock()
	names := slices.Sorted(maps.Keys(sizes))
	all, errs := make([]Header, len(names)), make([]error, len(names))
	var group errgroup.Group
	group.SetLimit(parallel)
	for i, name := range names {
		all[i] = known[name]
		if all[i].ID == "" && ValidID(path.Base(name)) {
			group.Go(func() error {
				all[i], errs[i] = r.readHeader(ctx, name, sizes[name])
				return nil
			})
		}
	}
	group.Wait()
	known = map[string]Header{}
	for i, name := range names {
		switch err := errs[i]; {
		case errors.Is(err, ErrDamaged):
			unreadable = append(unreadable, name)
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return nil, nil, err
		case err == nil && all[i].ID != "":
			headers, known[name] = append(headers, all[i]), all[i]
		}
	}
	r.mu.Lock()
	r.headers = known
	r.mu.Unlock()
	slices.SortFunc(headers, NewestFirst)
	return headers, unreadable, nil
}

func (r *Repository) readHeader(ctx context.Context, name string, size int64) (Header, error) {
	if size == 0 || size > maxDocument {
		return Header{}, damaged("%s cannot be read", name)
	}
	stored, err := r.backend.get(ctx, name, 0, size)
	if err != nil {
		return Header{}, err
	}
	raw, err := r.sealer.openDocument(stored, name)
	if err != nil {
		return Header{}, err
	}
	h, err := parseHeader(raw)
	if err == nil && h.ID != path.Base(name) {
		err = damaged("%s has the header of snapshot %s", name, h.ID)
	}
	return h, err
}

// writeHeader makes a snapshot exist. All of its blocks must be stored.
func (r *Repository) writeHeader(ctx context.Context, h *Header) error {
	raw, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if _, err := parseHeader(raw); err != nil || len(raw) > maxDocument/2 {
		return cmp.Or(err, errors.New("the header of the snapshot is too large"))
	}
	return r.backend.put(ctx, r.headerName(h.ID), r.sealer.sealDocument(nil, raw, r.headerName(h.ID)))
}

func findHeader(headers []Header, id string) (*Header, error) {
	if i := slices.IndexFunc(headers, func(h Header) bool { return h.ID == id }); i >= 0 {
		return &headers[i], nil
	}
	return nil, noSnapshot(id)
}

func noSnapshot(id string) error { return fmt.Errorf("snapshot %.20q: %w", id, ErrNotFound) }

// Source is where snapshots are read: a *Repository or a *Remote.
type Source interface {
	// Snapshots returns the headers, the newest first.
	Snapshots(ctx context.Context) ([]Header, error)
	// open returns a snapshot for reading, until done is called.
	open(ctx context.Context, id string) (h *Header, from feed, done func(), err error)
	listWAL(ctx context.Context) ([]walObject, error)
	walPieces(ctx context.Context) ([]walPiece, error)
	readWAL(ctx context.Context, o walObject) ([]chunk, error)
}

// asked is a snapshot that another node reads. Prune leaves its blocks for askedTime after the last request.
type asked struct {
	header Header
	last   time.Time
}

const askedTime = 10 * time.Minute

// noteAsked notes that another node has asked for blocks of a snapshot.
func (r *Repository) noteAsked(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h := r.headers[r.headerName(id)]; h.ID != "" {
		r.asked[id] = asked{h, time.Now()}
	} else if a, ok := r.asked[id]; ok {
		r.asked[id] = asked{a.header, time.Now()}
	}
}

// beingRead returns the snapshots whose blocks have to stay for readers.
func (r *Repository) beingRead(now time.Time) (headers []Header) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for h := range r.pinned {
		headers = append(headers, *h)
	}
	maps.DeleteFunc(r.asked, func(_ string, a asked) bool { return now.Sub(a.last) > askedTime })
	for _, a := range r.asked {
		headers = append(headers, a.header)
	}
	return headers
}

// header returns the header of one snapshot, like Snapshots, but reads no others.
func (r *Repository) header(ctx context.Context, id string) (*Header, error) {
	sizes, err := r.backend.list(ctx, r.headerName(""))
	if err != nil {
		return nil, err
	}

	name := r.headerName(id)
	r.mu.Lock()
	h := r.headers[name]
	r.mu.Unlock()

	size, isListed := sizes[name]
	if isListed && h.ID == "" {
		h, err = r.readHeader(ctx, name, size)
	}
	if !isListed || isUnusable(err) {
		return nil, noSnapshot(id)
	}
	return &h, err
}

// open pins the snapshot: Prune leaves its blocks, however long the reader takes.
func (r *Repository) open(ctx context.Context, id string) (*Header, feed, func(), error) {
	h, err := r.header(ctx, id)
	if err != nil {
		return nil, feed{}, nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	r.mu.Lock()
	r.pinned[h] = true
	r.mu.Unlock()
	done := func() {
		cancel()
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.pinned, h)
	}

	s := r.storeForReading(h.Epoch)
	if err := s.refresh(ctx); err != nil {
		done()
		return nil, feed{}, nil, err
	}

	read := func(hashes []Hash, open opener) ([]block, error) { return s.readThoroughly(ctx, hashes, open) }
	return h, feed{read: read, isOffSite: r.isOffSite(), cancel: cancel}, done, nil
}
