package imagestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// maxDownloads is how many layers of an image are downloaded at a time, as in Docker.
const maxDownloads = 3

// Progress gets the messages of an operation in Docker's words, one at a time. It may be nil.
type Progress func(jsonmessage.JSONMessage)

// serial returns a Progress that is never nil, and that several goroutines may call.
func (p Progress) serial() Progress {
	if p == nil {
		return func(jsonmessage.JSONMessage) {}
	}
	var mu sync.Mutex
	return func(m jsonmessage.JSONMessage) {
		mu.Lock()
		defer mu.Unlock()
		p(m)
	}
}

func (p Progress) status(id, text string) { p(jsonmessage.JSONMessage{ID: id, Status: text}) }

func (p Progress) bytes(id, text string, current, total int64) {
	p(jsonmessage.JSONMessage{
		ID: id, Status: text, Progress: &jsonmessage.JSONProgress{Current: current, Total: total},
	})
}

// pull is the download of one image.
type pull struct {
	*operation
	repo     *repository
	platform *ocispec.Platform
	progress Progress
}

// Pull downloads an image from its registry. A name without tag and digest means latest. Only the blobs that the store
// lacks, or that are damaged there, are downloaded.
func (s *Store) Pull(ctx context.Context, ref reference.Named, o PullOptions, progress Progress) (Image, error) {
	return s.pullAs(ctx, "", ref, o, progress)
}

// pullAs is Pull. With a stepKey, the image gets no name, and goes into the build cache under that key.
func (s *Store) pullAs(
	ctx context.Context, stepKey string, ref reference.Named, o PullOptions, progress Progress,
) (Image, error) {
	ref = exact(ref)
	progress = progress.serial()
	const brief = false
	repo, data, err := s.client.resolve(ctx, ref, o, brief)
	if err != nil {
		return Image{}, explain(err, ref)
	}
	defer repo.idle()
	progress.status(version(ref), "Pulling from "+reference.FamiliarName(reference.TrimNamed(ref)))
	op := pull{s.begin(), repo, o.Platform, progress}
	defer op.end()
	manifest, m, err := op.choose(ctx, data)
	if err != nil {
		return Image{}, fmt.Errorf("pull %s: %w", reference.FamiliarString(ref), explain(err, ref))
	}
	names := []reference.Named{ref}
	if canonical, err := reference.WithDigest(reference.TrimNamed(ref), digest.FromBytes(data)); err == nil &&
		canonical.String() != ref.String() {
		names = append(names, canonical)
	}
	before, _ := s.Get(ref.String())
	fetch := func(d ocispec.Descriptor) error { return op.receive(ctx, d, &job{}) }
	isSuspect := func(e *entry) bool { return o.Verify || s.isSuspect(e) }
	brought := arrival{manifest: manifest, m: m, fetch: fetch, progress: progress, isSuspect: isSuspect}
	if err := op.repair(ctx, brought); err != nil {
		return Image{}, fmt.Errorf("pull %s: %w", reference.FamiliarString(ref), err)
	}
	e := op.existing(m.Config.Digest)
	if e == nil {
		if e, err = op.download(ctx, manifest, m); err != nil {
			if errors.Is(err, errDownload) {
				op.suspend(manifest)
			}
			return Image{}, fmt.Errorf("pull %s: %w", reference.FamiliarString(ref), err)
		}
	} else if err := suits(e, o.Platform); err != nil {
		return Image{}, fmt.Errorf("pull %s: %w", reference.FamiliarString(ref), err)
	} else {
		for _, l := range m.Layers {
			progress.status(short(l.Digest), "Already exists")
		}
	}
	if stepKey != "" {
		s.abandon(manifest)
		return s.commitStep(e, stepKey)
	}
	image, err := s.commit(e, names, publish)
	if err != nil {
		return Image{}, err
	}
	s.abandon(manifest)
	progress.status("", "Digest: "+digest.FromBytes(data).String())
	if before.ID == image.ID {
		progress.status("", "Status: Image is up to date for "+reference.FamiliarString(ref))
	} else {
		progress.status("", "Status: Downloaded newer image for "+reference.FamiliarString(ref))
	}
	return image, nil
}

// matcher returns the matcher of the images that suit a platform, and the platform's name. Nil is this machine's
// platform.
func matcher(platform *ocispec.Platform) (platforms.MatchComparer, string) {
	if platform == nil {
		p := platforms.DefaultSpec()
		return Machine(p), platforms.Format(p)
	}
	p := platforms.Normalize(*platform)
	return platforms.Only(p), platforms.Format(p)
}

// suits returns an error if an image is for another platform than the wanted one.
func suits(e *entry, platform *ocispec.Platform) error {
	if e.Config.Architecture == "" {
		return nil
	}
	match, want := matcher(platform)
	if own := platforms.Normalize(e.Config.Platform); !match.Match(own) {
		return invalid("the image is for %s, not for %s", platforms.Format(own), want)
	}
	return nil
}

// putDocument stores a manifest or configuration.
func (o *operation) putDocument(data []byte) (digest.Digest, error) {
	d := digest.FromBytes(data)
	path := o.s.blob(d)
	o.hold(path)
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return d, nil
	}
	return d, o.s.produce(path, func(f *os.File) error {
		_, err := f.Write(data)
		return err
	})
}

// existing returns an image that the store has, and holds its files.
func (o *operation) existing(id digest.Digest) *entry {
	e := o.listed(id)
	if e == nil {
		return nil
	}
	if _, err := o.s.read(e.Manifest); err != nil {
		return nil
	}
	return e
}

// download gets the configuration and the layers, and makes the root file system while they arrive.
func (p pull) download(ctx context.Context, manifest digest.Digest, m ocispec.Manifest) (*entry, error) {
	if m.Config.Size > maxDocument {
		return nil, fmt.Errorf("its configuration has more than %d bytes", maxDocument)
	}
	for _, d := range append([]ocispec.Descriptor{m.Config}, m.Layers...) {
		p.hold(p.s.blob(d.Digest))
	}
	if err := p.fetch(ctx, m.Config, func(int64) {}); err != nil {
		return nil, err
	}
	e, err := p.s.configured(m)
	if err != nil {
		return nil, err
	}
	if err := suits(e, p.platform); err != nil {
		return nil, err
	}
	p.holdImage(e)
	group, ctx := errgroup.WithContext(ctx)
	arrived := make([]chan struct{}, len(m.Layers))
	slots := make(chan struct{}, maxDownloads)
	for i, l := range m.Layers {
		arrived[i] = make(chan struct{})
		id := short(l.Digest)
		if p.s.hasLayer(e, m, i) {
			p.progress.status(id, "Already exists")
			close(arrived[i])
			continue
		}
		p.progress.status(id, "Pulling fs layer")
		group.Go(func() error {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			moved := func(n int64) { p.progress.bytes(id, "Downloading", n, l.Size) }
			if err := p.fetch(ctx, l, moved); err != nil {
				return err
			}
			p.progress.status(id, "Download complete")
			close(arrived[i])
			return nil
		})
	}
	group.Go(func() error { return p.unpack(ctx, e, m, arrived) })
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return p.s.read(manifest)
}

// unpack makes the root file system from layers that arrive.
func (p pull) unpack(ctx context.Context, e *entry, m ocispec.Manifest, arrived []chan struct{}) error {
	last := int64(0)
	return p.s.prepare(ctx, e, m, layerReady{
		wait: func(i int) error {
			last = 0
			select {
			case <-arrived[i]:
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		},
		unpacked: func(i int, n int64, all bool) {
			if n-last >= m.Layers[i].Size/10+1<<20 {
				last = n
				p.progress.bytes(short(m.Layers[i].Digest), "Extracting", n, m.Layers[i].Size)
			}
			if all {
				p.progress.status(short(m.Layers[i].Digest), "Pull complete")
			}
		},
	})
}

// fetch gets a blob from the registry, unless the store has it or another operation is getting it.
func (p pull) fetch(ctx context.Context, d ocispec.Descriptor, moved func(int64)) error {
	path := p.s.blob(d.Digest)
	watch := func(j *job) { moved(j.current.Load()) }
	_, err := p.s.once(ctx, path, watch, func(j *job) error { return p.receive(ctx, d, j) })
	return err
}

// receive gets a blob from the registry, and counts its bytes in the job. The caller holds the file.
func (p pull) receive(ctx context.Context, d ocispec.Descriptor, j *job) error {
	if err := p.s.room(d.Size); err != nil {
		return err
	}
	return p.s.produce(p.s.blob(d.Digest), func(f *os.File) error {
		return p.repo.blob(ctx, d, &roomy{w: f, s: p.s}, func(n int) { j.current.Add(int64(n)) })
	})
}

// commit adds an image whose files are complete to the index, or only adds its names if the store has it already.
// Before it writes the index, it calls change with the stored entry, while it holds s.mu.
func (s *Store) commit(e *entry, names []reference.Named, change func(*entry)) (Image, error) {
	for _, dir := range []string{blobsDir, rootsDir} {
		if err := durable.SyncDir(s.dir + "/" + dir); err != nil {
			return Image{}, err
		}
	}
	stamp := s.stamp(e)
	s.mu.Lock()
	defer s.mu.Unlock()
	had := s.images[e.ID]
	if had != nil {
		e = had
	} else {
		e.intactStamp = stamp
	}
	s.images[e.ID] = e
	change(e)
	if err := s.rename(e, names, nil); err != nil {
		if had == nil {
			delete(s.images, e.ID)
		}
		return Image{}, fmt.Errorf("add the image to the store: %w", err)
	}
	return e.Image, nil
}
