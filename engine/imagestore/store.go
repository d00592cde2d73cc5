package imagestore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/engine/userns"
	"github.com/meshswarm/meshswarm/internal/durable"
	"github.com/meshswarm/meshswarm/internal/filesystem"
	"github.com/meshswarm/meshswarm/internal/jsonfile"
)

// Files and directories of the store.
const (
	lockFile  = "lock"
	indexFile = "images.json"
	blobsDir  = "blobs/sha256"
	rootsDir  = "rootfs"
	layersDir = "layers"
	tempDir   = "tmp"
)

// maxDocument is the size of the largest manifest or configuration.
const maxDocument = 8 << 20

// Store is the store in one directory. Its methods may be called concurrently.
//
// Errors have the classes of errdefs: ErrNotFound, ErrConflict, ErrInvalidArgument.
type Store struct {
	directory
	lock   *os.File
	client *Client
	// free returns how many bytes the disk has left; tests replace it.
	free func() (uint64, error)
	// shrink frees bytes of the build cache, and returns how many. It may be nil.
	shrink func(bytes int64) int64
	// sharing is nil if layers are kept as they came. stop ends the conversion of images.
	sharing *Sharing
	stop    func()

	mu     sync.Mutex
	images map[digest.Digest]*entry
	using  map[digest.Digest][]string // containers by image
	held   map[string]int             // files that operations need, by path
	jobs   map[string]*job            // files that are being made, by path
	trash  []string                   // files that unlock removes
	// unfinished holds the files of pulls whose download has failed, for the next attempt.
	unfinished []*operation
	// indexStale: the index has an image that was dropped, and unlock writes it when the files are gone.
	indexStale bool
	// outdated: a container has kept an image's earlier form, or a damaged layer, from being removed.
	outdated bool
	// layerSizes has the uncompressed sizes of compressed layers, by the digest of their content.
	layerSizes map[digest.Digest]int64
	// building has the layers of a running build's last step, so that the next need not read their lists again.
	building atomic.Pointer[stack]
}

// entry is an image with what the store keeps about it.
type entry struct {
	Image
	names []reference.Named // with a tag or a digest
	files []string          // its manifest, configuration and root file system; from firstLayer on, its blobs
	root  string            // the path of the root file system
	// The directories of its layers, and of its top layer, without the ending that says whom their files belong to.
	stems []string
	top   string
	// damaged is the result of the last check. Store.mu guards it.
	damaged bool
	// intactStamp is Store.stamp from when the image arrived or was last found intact. It is not stored, so an image
	// with such files is suspect after a restart until it has been checked. Store.mu guards it.
	intactStamp string
	// rootAsked is when the path of the root file system may last have been given out. Store.mu guards it.
	rootAsked time.Time
	cached
}

// firstLayer is the index of the first layer's blob in entry.files.
const firstLayer = 3

// record is an image in the index file.
type record struct {
	Manifest digest.Digest `json:"manifest"`
	Names    []string      `json:"names,omitempty"`
	Cache    cached        `json:"cache,omitzero"`
}

// Open opens the store in dir, and removes what an interrupted operation has left. It fails if another process has it
// open.
func Open(dir string, log *slog.Logger) (*Store, error) { return openStore(dir, log, nil) }

func openStore(dir string, log *slog.Logger, sharing *Sharing) (*Store, error) {
	s := &Store{
		directory: directory{filepath.Clean(dir), log}, sharing: sharing, stop: func() {}, client: NewClient(log),
		images: map[digest.Digest]*entry{},
		using:  map[digest.Digest][]string{},
		held:   map[string]int{},
		jobs:   map[string]*job{},
	}
	s.free = s.freeSpace
	for _, d := range []string{blobsDir, rootsDir} {
		if err := os.MkdirAll(filepath.Join(dir, d), 0o700); err != nil {
			return nil, fmt.Errorf("open the image store: %w", err)
		}
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the image store: %w", err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		lock.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("another process has the image store in %s open", dir)
		}
		return nil, fmt.Errorf("lock the image store: %w", err)
	}
	s.lock = lock
	if err := s.load(); err != nil {
		lock.Close()
		return nil, fmt.Errorf("open the image store in %s: %w", dir, err)
	}
	return s, nil
}

// Close lets another process open the store. No operation may be running.
func (s *Store) Close() error {
	s.stop()
	s.abandon("")
	return s.lock.Close()
}

// load reads the index, and removes everything that is not in it.
func (s *Store) load() error {
	temp := filepath.Join(s.dir, tempDir)
	if err := userns.RemoveAll(temp); err != nil { // files of a range of IDs that the account has lost, for example
		s.log.Error("clean the image store", "err", err)
	}
	if err := os.MkdirAll(temp, 0o700); err != nil {
		return err
	}
	index, path := map[digest.Digest]record{}, filepath.Join(s.dir, indexFile)
	err := jsonfile.Read(path, &index)
	// If the last start was interrupted after it set a damaged index aside, there is no new index yet.
	_, aside := os.Lstat(path + jsonfile.Damaged)
	damaged := err != nil && (!errors.Is(err, fs.ErrNotExist) || aside == nil)
	if damaged {
		s.log.Error("read "+path, "err", err)
		if err := jsonfile.SetAside(path); err != nil {
			return err
		}
		index = s.recoverIndex()
	}
	for id, r := range index {
		e, err := s.read(r.Manifest)
		if err == nil && e.ID != id {
			err = errors.New("its manifest belongs to another image")
		}
		if err != nil { // the directory was changed from outside; the image can be pulled again
			s.log.Error("an image in the store is damaged, and is removed", "image", id, "err", err)
			continue
		}
		for _, n := range r.Names {
			if ref, err := reference.ParseNormalizedNamed(n); err == nil {
				e.names = append(e.names, ref)
			}
		}
		e.describe()
		e.cached = r.Cache
		s.images[id] = e
	}
	s.mu.Lock()
	defer s.unlock()
	if damaged {
		if err := s.writeIndex(); err != nil { // the next start recovers it again
			s.log.Error("replace "+path, "err", err)
		}
	}
	s.sweep()
	return nil
}

// recoverIndex finds the images by their manifests, without names. Those that were built here cannot be pulled again.
func (s *Store) recoverIndex() map[digest.Digest]record {
	index := map[digest.Digest]record{}
	for stem := range s.contents(blobsDir) {
		manifest := digest.NewDigestFromEncoded(digest.SHA256, filepath.Base(stem))
		if e, err := s.read(manifest); err == nil { // most blobs are no manifests
			index[e.ID] = record{Manifest: manifest}
		}
	}
	return index
}

// read reads an image's manifest and configuration, and finds its files, which must all be there.
func (s *Store) read(manifest digest.Digest) (*entry, error) {
	m, err := s.manifest(manifest)
	if err != nil {
		return nil, err
	}
	e, err := s.configured(m)
	if err != nil {
		return nil, err
	}
	e.Manifest, e.rootAsked = manifest, time.Now()
	e.files = []string{s.blob(manifest), s.blob(m.Config.Digest), e.root}
	for _, l := range m.Layers {
		e.files = append(e.files, s.blob(l.Digest))
	}
	if dirs := s.unpacked(e); dirs != nil {
		for _, f := range dirs {
			if _, err := os.Stat(f); err != nil {
				return nil, err
			}
			e.Size += space(f)
		}
		return e, nil
	}
	for _, f := range e.files[firstLayer:] {
		if _, err := os.Stat(f); err != nil {
			return nil, err
		}
	}
	if info, err := os.Stat(e.root); err == nil { // else RootFS makes it again
		e.Size = info.Size()
	}
	return e, nil
}

// writeIndex makes the store's images durable. The caller has s.mu.
func (s *Store) writeIndex() error {
	index := map[digest.Digest]record{}
	for id, e := range s.images {
		r := record{Manifest: e.Manifest, Cache: e.cached}
		for _, n := range e.names {
			r.Names = append(r.Names, n.String())
		}
		index[id] = r
	}
	data, err := json.MarshalIndent(index, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(s.dir, indexFile), data)
}

// directory reads and writes the store's files. It knows nothing of the list of images, and so needs no lock.
type directory struct {
	dir string
	log *slog.Logger
}

// blob returns the path of a blob, whose digest must be valid.
func (s directory) blob(d digest.Digest) string { return filepath.Join(s.dir, blobsDir, d.Encoded()) }

// document reads a manifest or a configuration, and compares its digest again: images are started by what it says.
func (s directory) document(d digest.Digest, v any) error {
	if err := valid(d); err != nil {
		return err
	}
	f, err := os.Open(s.blob(d))
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxDocument+1))
	if err != nil {
		return err
	}
	if len(data) > maxDocument {
		return fmt.Errorf("%s has more than %d bytes", d, maxDocument)
	}
	if digest.FromBytes(data) != d {
		return fmt.Errorf("the content of %s has changed", d)
	}
	if err := json.Unmarshal(data, v); err != nil {
		return fmt.Errorf("read %s: %w", d, err)
	}
	return nil
}

// manifest reads the manifest of an image for one platform.
func (s directory) manifest(d digest.Digest) (ocispec.Manifest, error) {
	var m ocispec.Manifest
	if err := s.document(d, &m); err != nil {
		return m, fmt.Errorf("the image's manifest: %w", err)
	}
	return m, checkManifest(m)
}

func checkManifest(m ocispec.Manifest) error {
	for _, d := range append([]ocispec.Descriptor{m.Config}, m.Layers...) {
		if err := valid(d.Digest); err != nil {
			return fmt.Errorf("the image's manifest: %w", err)
		}
		if d.Size < 0 {
			return fmt.Errorf("the image's manifest: %s has a size of %d", d.Digest, d.Size)
		}
	}
	return nil
}

// valid returns an error unless a digest is a well-formed SHA-256, which makes it safe as the name of a blob.
func valid(d digest.Digest) error {
	if err := d.Validate(); err != nil || d.Algorithm() != digest.SHA256 {
		return invalid("%.100q is no sha256 digest", string(d))
	}
	return nil
}

// freeSpace returns how many bytes this account can still write.
func (s directory) freeSpace() (uint64, error) {
	var st unix.Statfs_t
	if err := filesystem.Stat(s.dir, &st); err != nil {
		return 0, err
	}
	return st.Bavail * uint64(st.Bsize), nil
}

// List returns all images except the results of build steps, the newest first.
func (s *Store) List() []Image {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Image, 0, len(s.images))
	for _, e := range s.images {
		if !e.hidden() {
			list = append(list, e.Image)
		}
	}
	slices.SortFunc(list, func(a, b Image) int { return cmp.Or(b.Created.Compare(a.Created), cmp.Compare(a.ID, b.ID)) })
	return list
}

// RootFS returns the path of the image's root file system: one EROFS file, which gVisor mounts read-only and all
// containers of the image share. It is made when the image arrives; for a step, and in a store from OpenShared, at
// the first call. The caller opens it at once: a later version of the image may take a file that nobody has open.
func (s *Store) RootFS(id digest.Digest) (string, error) {
	if s.sharing != nil {
		_, _ = s.convert(context.Background(), id) // first, because it removes that file; gVisor can do without it
	}
	return s.rootFS(context.Background(), id)
}

func (s *Store) rootFS(ctx context.Context, id digest.Digest) (string, error) {
	s.mu.Lock()
	e := s.images[id]
	if e != nil {
		e.rootAsked = time.Now()
	}
	s.mu.Unlock()
	if e == nil {
		return "", noSuchImage(id.String())
	}
	if _, err := os.Stat(e.root); err == nil {
		return e.root, nil
	}
	o := s.begin()
	defer o.end()
	o.holdImage(e)
	m, err := s.manifest(e.Manifest)
	if err != nil {
		return "", err
	}
	if err := s.makeRoot(ctx, e, m, layerReady{}); err != nil {
		return "", err
	}
	info, err := os.Stat(e.root)
	if err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e.Size, e.rootAsked = cmp.Or(e.Size, info.Size()), time.Now()
	return e.root, nil
}

// Use marks an image as used by a container until the returned function is called. Remove and Prune leave it alone.
func (s *Store) Use(id digest.Digest, container string) (release func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images[id] == nil {
		return nil, noSuchImage(id.String())
	}
	s.using[id] = append(s.using[id], container)
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.unlock()
		if i := slices.Index(s.using[id], container); i >= 0 {
			s.using[id] = slices.Delete(s.using[id], i, i+1)
		}
		if len(s.using[id]) == 0 {
			delete(s.using, id)
		}
		if s.outdated {
			s.sweep()
		}
	}), nil
}
