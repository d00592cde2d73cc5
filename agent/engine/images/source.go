package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxIndexes is how many indexes may be in each other.
const maxIndexes = 3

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

// resolve gets the manifest or index that a name refers to, from a mirror or the registry itself.
func (s *Store) resolve(ctx context.Context, ref reference.Named, o PullOptions) (*repository, []byte, error) {
	host := reference.Domain(ref)
	if host == dockerHub {
		for _, m := range o.Mirrors {
			u, err := url.Parse(m)
			if err != nil || u.Host == "" {
				return nil, nil, invalid("%q is no URL of a mirror", m)
			}
			mirror := PullOptions{Insecure: o.Insecure, Certs: o.Certs} // the login is for Docker Hub alone
			if u.Scheme == "http" {
				mirror.Insecure = append([]string{u.Host}, o.Insecure...)
			}
			repo, data, err := first(ctx, ref, u.Host, mirror)
			if err == nil {
				return repo, data, nil
			}
			s.log.Warn("a mirror does not have an image, or does not answer", "addr", u.Host, "image", ref, "err", err)
		}
	}
	repo, data, err := first(ctx, ref, host, o)
	return repo, data, explain(err, ref)
}

// first logs in at a registry, and gets the manifest or index of a name.
func first(ctx context.Context, ref reference.Named, host string, o PullOptions) (*repository, []byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 4*silence, fmt.Errorf("the registry %s does not answer", host))
	defer cancel()
	repo, err := dial(ctx, ref, host, o)
	if err != nil {
		return nil, nil, because(ctx, err)
	}
	data, err := repo.manifest(ctx, version(ref))
	if err != nil {
		repo.idle()
		return nil, nil, because(ctx, err)
	}
	return repo, data, nil
}

// choose finds the manifest for the wanted platform, and stores it.
func (s *Store) choose(
	ctx context.Context, op *operation, repo *repository, data []byte, platform *ocispec.Platform,
) (digest.Digest, ocispec.Manifest, error) {
	for range maxIndexes {
		var m struct {
			ocispec.Manifest
			Manifests []ocispec.Descriptor `json:"manifests"`
		}
		if err := json.Unmarshal(data, &m); err != nil {
			return "", m.Manifest, fmt.Errorf("read the manifest: %w", err)
		}
		if len(m.Manifests) == 0 {
			if err := checkManifest(m.Manifest); err != nil {
				return "", m.Manifest, err
			}
			d, err := op.putDocument(data)
			return d, m.Manifest, err
		}
		next, err := pick(m.Manifests, platform)
		if err != nil {
			return "", m.Manifest, err
		}
		if data, err = repo.manifest(ctx, next.Digest.String()); err != nil {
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
