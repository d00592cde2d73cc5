package imagestore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxIndexes bounds how deeply indexes may be nested.
const maxIndexes = 3

// manifestOrIndex is what a name in a registry or an archive leads to. It is an index if it has Manifests.
type manifestOrIndex struct {
	ocispec.Manifest
	Manifests []ocispec.Descriptor `json:"manifests"`
}

// version returns the tag or digest of a name.
func version(ref reference.Named) string {
	if d, ok := ref.(reference.Digested); ok {
		return d.Digest().String()
	}
	if t, ok := ref.(reference.Tagged); ok {
		return t.Tag()
	}
	return ""
}

// source is where images come from: a registry or a mirror, with the settings for it.
type source struct {
	PullOptions
	host, path string // the path comes before /v2/
	known      *Client
	// brief: requests are repeated only for a short time. pushes: the connection is for uploads.
	brief, pushes bool
}

// sources returns where an image may be, in Docker's order: at the mirrors, and in its registry.
func (c *Client) sources(ref reference.Named, o PullOptions, brief bool) (all []source, err error) {
	host := reference.Domain(ref)
	for _, m := range o.Mirrors {
		if host != dockerHub {
			break
		}
		u, err := url.Parse(m)
		if err != nil || u.Host == "" {
			return nil, invalid("%q is no URL of a mirror", m)
		}
		mirror := source{PullOptions: o, host: u.Host, path: strings.TrimSuffix(u.Path, "/"), known: c, brief: true}
		mirror.Auth = registry.AuthConfig{} // the login is for Docker Hub alone
		if u.Scheme == "http" {
			mirror.Insecure = append([]string{u.Host}, o.Insecure...)
		}
		all = append(all, mirror)
	}
	return append(all, source{PullOptions: o, host: host, known: c, brief: brief}), nil
}

// dial logs in for an image's repository.
func (from source) dial(ctx context.Context, ref reference.Named) (*repository, error) {
	repo, err := connect(ctx, from, "repository:"+reference.Path(ref)+":pull")
	if err == nil {
		repo.base += reference.Path(ref)
	}
	return repo, err
}

// resolve gets the manifest or index that a name refers to, from the first source that has it. With brief,
// requests to the registry are repeated only for a short time.
func (c *Client) resolve(
	ctx context.Context, ref reference.Named, o PullOptions, brief bool,
) (*repository, []byte, error) {
	all, err := c.sources(ref, o, brief)
	for i, from := range all {
		var repo *repository
		var data []byte
		if repo, err = from.dial(ctx, ref); err == nil {
			if data, err = repo.manifest(ctx, version(ref)); err != nil {
				repo.idle()
			}
		}
		if err == nil {
			for _, next := range all[i+1:] {
				dial := func() (*repository, error) { return next.dial(ctx, ref) }
				repo.others = append(repo.others, sync.OnceValues(dial))
			}
			return repo, data, nil
		}
		if i < len(all)-1 {
			c.log.Warn("a mirror does not have an image, or does not answer", "addr", from.host, "image", ref,
				"err", err)
		}
	}
	return nil, nil, err
}

// each calls get for this source and then for the others, until one delivers. The error is the last one's.
func (r *repository) each(ctx context.Context, get func(*repository) error) error {
	err := get(r)
	var local *writeError
	for _, dial := range r.others {
		if err == nil || ctx.Err() != nil || errors.As(err, &local) {
			break
		}
		var other *repository
		if other, err = dial(); err == nil {
			err = get(other)
			other.idle()
		}
	}
	return because(ctx, err)
}

// manifest gets a manifest or an index by its tag or digest.
func (r *repository) manifest(ctx context.Context, version string) (data []byte, err error) {
	err = r.each(ctx, func(r *repository) error {
		ctx, cancel := patient(ctx, r.host)
		defer cancel()
		data, err = r.ownManifest(ctx, version)
		return because(ctx, err)
	})
	return data, err
}

// errDownload: no source has delivered a blob.
var errDownload = errors.New("download")

// blob copies a blob to w, and counts the bytes. Each source continues where the previous one gave up.
func (r *repository) blob(ctx context.Context, d ocispec.Descriptor, w io.Writer, count func(int)) error {
	sum, at := d.Digest.Verifier(), int64(0)
	err := r.each(ctx, func(r *repository) (err error) {
		at, err = r.rest(ctx, d, at, io.MultiWriter(w, sum), count)
		return err
	})
	var local *writeError
	switch {
	case errors.As(err, &local):
		return local.error
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return fmt.Errorf("%w %s: %w", errDownload, d.Digest, err)
	case !sum.Verified():
		return fmt.Errorf("download %s: the registry has sent something else (another digest)", d.Digest)
	}
	return nil
}

// choose finds the manifest for the wanted platform, and stores it.
func (p pull) choose(ctx context.Context, data []byte) (digest.Digest, ocispec.Manifest, error) {
	for range maxIndexes {
		var m manifestOrIndex
		if err := json.Unmarshal(data, &m); err != nil {
			return "", m.Manifest, fmt.Errorf("read the manifest: %w", err)
		}
		if len(m.Manifests) == 0 {
			if err := checkManifest(m.Manifest); err != nil {
				return "", m.Manifest, err
			}
			d, err := p.putDocument(data)
			return d, m.Manifest, err
		}
		next, err := pick(m.Manifests, p.platform)
		if err != nil {
			return "", m.Manifest, err
		}
		if data, err = p.repo.manifest(ctx, next.Digest.String()); err != nil {
			return "", m.Manifest, err
		}
	}
	return "", ocispec.Manifest{}, errors.New("its index leads to other indexes only")
}

// pick returns the best image of an index for a platform.
func pick(list []ocispec.Descriptor, platform *ocispec.Platform) (ocispec.Descriptor, error) {
	match, want := matcher(platform)
	var best *ocispec.Descriptor
	for _, d := range list {
		if d.Platform == nil {
			d.Platform = &ocispec.Platform{}
			if len(list) > 1 {
				continue
			}
		} else if !match.Match(*d.Platform) {
			continue
		}
		if valid(d.Digest) == nil && (best == nil || match.Less(*d.Platform, *best.Platform)) {
			best = &d
		}
	}
	if best == nil {
		return ocispec.Descriptor{}, errdefs.ErrNotFound.WithMessage(
			"no matching manifest for " + want + " in the manifest list entries")
	}
	return *best, nil
}
