package imagestore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
	"github.com/klauspost/compress/gzip"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// pusher sends one image to a repository.
type pusher struct {
	*repository
	s        *Store
	progress Progress
	// origins has the layers that came from this registry, by the digests of their content.
	origins map[digest.Digest]origin
}

// origin is a layer as a repository has it.
type origin struct {
	ocispec.Descriptor
	path string
}

// Push sends an image to the registry in its name, without the layers that the registry has. Mirrors are not used.
func (s *Store) Push(ctx context.Context, ref reference.NamedTagged, o PullOptions, progress Progress) error {
	op := s.begin()
	defer op.end()
	s.mu.Lock()
	e := s.named(ref)
	s.mu.Unlock()
	if e != nil {
		e = op.existing(e.ID)
	}
	if e == nil {
		return noSuchImage(reference.FamiliarString(ref))
	}
	p := &pusher{s: s, progress: progress.serial(), origins: s.origins(e, reference.Domain(ref))}
	p.progress.status("", "The push refers to repository ["+ref.Name()+"]")
	scopes := []string{"repository:" + reference.Path(ref) + ":push,pull"}
	for _, from := range p.origins {
		if scope := "repository:" + from.path + ":pull"; !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	var data []byte
	var err error
	to := source{host: reference.Domain(ref), PullOptions: o, pushes: true}
	if p.repository, err = connect(ctx, to, scopes...); err == nil {
		defer p.idle()
		p.base += reference.Path(ref)
		data, err = p.image(ctx, e, ref.Tag())
	}
	if answer, ok := errors.AsType[*transport.Error](err); ok && denied(err) {
		return errdefs.ErrPermissionDenied.WithMessage(fmt.Sprintf("push access denied for %s: log in with "+
			"`meshswarm login %s`, as a user who may write there: %v", ref.Name(), reference.Domain(ref), answer))
	} else if err != nil {
		return fmt.Errorf("push %s: %w", reference.FamiliarString(ref), err)
	}
	canonical, err := reference.WithDigest(reference.TrimNamed(ref), digest.FromBytes(data))
	if err != nil {
		return err
	}
	p.progress.status("", fmt.Sprintf("%s: digest: %s size: %d", ref.Tag(), canonical.Digest(), len(data)))
	s.mu.Lock()
	defer s.mu.Unlock()
	e = s.images[e.ID]
	if e == nil { // removed meanwhile
		return nil
	}
	return s.rename(e, []reference.Named{canonical}, nil)
}

// origins finds the layers of an image in the images that were pulled from a registry, or pushed to it.
func (s *Store) origins(e *entry, domain string) map[digest.Digest]origin {
	found := map[digest.Digest]origin{}
	for _, other := range s.List() {
		for _, name := range other.RepoDigests {
			ref, err := reference.ParseNormalizedNamed(name)
			if err != nil || reference.Domain(ref) != domain {
				continue
			}
			m, _ := s.manifest(other.Manifest) // without it, the layers are sent
			for i, l := range m.Layers {
				if content := other.Layers[i]; l.Digest != content && slices.Contains(e.Layers, content) {
					found[content] = origin{l, reference.Path(ref)}
				}
			}
		}
	}
	return found
}

// image sends the layers and the configuration, and then the manifest, which it returns.
func (p *pusher) image(ctx context.Context, e *entry, tag string) ([]byte, error) {
	stored, err := p.s.manifest(e.Manifest)
	if err != nil {
		return nil, err
	}
	m := ocispec.Manifest{
		SchemaVersion: 2, MediaType: ocispec.MediaTypeImageManifest,
		Config: ocispec.Descriptor{MediaType: ocispec.MediaTypeImageConfig, Digest: e.ID, Size: stored.Config.Size},
		Layers: []ocispec.Descriptor{},
	}
	for i := range stored.Layers {
		l, err := p.layer(ctx, e, stored, i)
		if err != nil {
			return nil, fmt.Errorf("layer %s: %w", short(e.Layers[i]), err)
		}
		kind := ocispec.MediaTypeImageLayerGzip
		if strings.HasSuffix(l.MediaType, "zstd") {
			kind = ocispec.MediaTypeImageLayerZstd
		}
		m.Layers = append(m.Layers, ocispec.Descriptor{MediaType: kind, Digest: l.Digest, Size: l.Size})
	}
	if _, err := p.upload(ctx, m.Config, func(int64) {}); err != nil {
		return nil, fmt.Errorf("the configuration: %w", err)
	}
	data, err := json.Marshal(m)
	if err == nil {
		_, err = p.send(ctx, http.MethodPut, p.base+"/manifests/"+tag, m.MediaType,
			io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), func(int64) {})
	}
	return data, err
}

// layer makes sure that the repository has a layer in a compressed form, and returns that.
func (p *pusher) layer(ctx context.Context, e *entry, m ocispec.Manifest, i int) (ocispec.Descriptor, error) {
	id, l := short(e.Layers[i]), m.Layers[i]
	if from, ok := p.origins[e.Layers[i]]; ok {
		if p.has(ctx, from.Digest) {
			p.progress.status(id, "Layer already exists")
			return from.Descriptor, nil
		}
		query := url.Values{"mount": {from.Digest.String()}, "from": {from.path}}
		resp, err := p.send(ctx, http.MethodPost, p.base+"/blobs/uploads/?"+query.Encode(), "", nil, nil)
		if err == nil && resp.StatusCode == http.StatusCreated {
			p.progress.status(id, "Mounted from "+from.path)
			return from.Descriptor, nil
		}
	}
	p.progress.status(id, "Preparing")
	op := p.s.begin() // the disk has one compressed layer at a time
	defer op.end()
	var err error
	if l.Digest == e.Layers[i] || !exists(p.s.blob(l.Digest)) {
		if l, err = op.compress(ctx, e, m, i); err != nil {
			return l, err
		}
	}
	sent, err := p.upload(ctx, l, func(n int64) { p.progress.bytes(id, "Pushing", n, l.Size) })
	if sent {
		p.progress.status(id, "Pushed")
	} else if err == nil {
		p.progress.status(id, "Layer already exists")
	}
	return l, err
}

// compress stores a layer that the store has only as a directory or a plain archive, with gzip.
func (o *operation) compress(ctx context.Context, e *entry, m ocispec.Manifest, i int) (ocispec.Descriptor, error) {
	plain, err := o.s.openLayer(e, m, i)
	if err != nil {
		return ocispec.Descriptor{}, err
	}
	defer plain.Close()
	return o.putLayer(ctx, func(w io.Writer) error {
		sum, packed := e.Layers[i].Verifier(), gzip.NewWriter(w)
		_, err := io.Copy(io.MultiWriter(packed, sum), contextReader{ctx, plain})
		if err == nil && !sum.Verified() {
			err = errors.New("its content has changed on the disk")
		}
		return errors.Join(err, packed.Close())
	})
}

// has reports whether the repository has a blob. If it does not answer, the upload reports why.
func (p *pusher) has(ctx context.Context, d digest.Digest) bool {
	_, err := p.send(ctx, http.MethodHead, p.base+"/blobs/"+d.String(), "", nil, nil)
	return err == nil
}

// upload sends a blob of the store, unless the repository has it. It begins again if the registry breaks off.
func (p *pusher) upload(ctx context.Context, d ocispec.Descriptor, moved func(int64)) (sent bool, err error) {
	f, err := os.Open(p.s.blob(d.Digest))
	if err != nil {
		return false, err
	}
	defer f.Close()
	for pauses := newBackoff(p.patience, maxTries); !p.has(ctx, d.Digest); {
		var resp *http.Response
		var to *url.URL
		if resp, err = p.send(ctx, http.MethodPost, p.base+"/blobs/uploads/", "", nil, nil); err == nil {
			to, err = resp.Location()
		}
		if err == nil {
			to.RawQuery = strings.TrimPrefix(to.RawQuery+"&digest="+url.QueryEscape(d.Digest.String()), "&")
			_, err = p.send(ctx, http.MethodPut, to.String(), "application/octet-stream",
				io.NewSectionReader(f, 0, d.Size), moved)
		}
		if err == nil {
			return true, nil
		}
		temporary := broken(err) || busy(statusOf(err))
		if !temporary || !pauses.again(ctx) {
			return false, err
		}
	}
	return false, nil
}

// send returns an answer of success, without its body. It gives up if the registry takes no bytes for a while, or does
// not answer within storeTime of the last one. body may be nil; moved gets how much of it is sent.
func (p *pusher) send(
	ctx context.Context, method, to, kind string, body *io.SectionReader, moved func(int64),
) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var reporting sync.Mutex // the transport may still read the body when send has returned
	defer func() {
		reporting.Lock()
		defer reporting.Unlock()
		cancel(nil)
	}()
	idle := p.patience + 2*silence
	quiet := time.AfterFunc(idle, func() { cancel(fmt.Errorf("the registry %s does not answer", p.host)) })
	defer quiet.Stop()
	req, err := http.NewRequestWithContext(ctx, method, to, nil)
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", kind)
		req.ContentLength = body.Size()
		req.GetBody = func() (io.ReadCloser, error) {
			at, reported := int64(0), time.Now()
			return io.NopCloser(counter{io.NewSectionReader(body, 0, body.Size()), func(n int) {
				reporting.Lock()
				defer reporting.Unlock()
				at += int64(n)
				if at < body.Size() {
					quiet.Reset(idle)
				} else {
					quiet.Reset(storeTime)
				}
				if time.Since(reported) > watchEvery && ctx.Err() == nil {
					reported = time.Now()
					moved(at)
				}
			}}), nil
		}
		req.Body, _ = req.GetBody()
	}
	resp, err := p.http.Do(req)
	if err != nil {
		return nil, because(ctx, err)
	}
	defer resp.Body.Close()
	return resp, transport.CheckError(resp, http.StatusOK, http.StatusCreated, http.StatusAccepted)
}
