package imagestore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/image"
	"github.com/opencontainers/go-digest"
)

func noSuchImage(name string) error {
	if ref, err := reference.ParseAnyReference(name); err == nil {
		if named, ok := ref.(reference.Named); ok {
			ref = reference.TagNameOnly(named)
		}
		name = reference.FamiliarString(ref)
	}
	return errdefs.ErrNotFound.WithMessage("No such image: " + name)
}

// Get finds an image by its ID, the beginning of its ID, name:tag or name@digest, in Docker's order.
func (s *Store) Get(name string) (Image, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, err := s.find(name)
	if err != nil {
		return Image{}, err
	}
	return e.Image, nil
}

// find is Get for callers that have s.mu.
func (s *Store) find(name string) (*entry, error) {
	ref, err := reference.ParseAnyReference(name)
	if err != nil {
		return nil, invalid("%w", err)
	}
	named, ok := ref.(reference.Named)
	if !ok {
		if digested, ok := ref.(reference.Digested); ok && s.images[digested.Digest()] != nil {
			return s.images[digested.Digest()], nil
		}
		return nil, noSuchImage(name)
	}
	if e := s.named(exact(named)); e != nil {
		return e, nil
	}
	var found *entry
	prefix := strings.TrimPrefix(name, "sha256:")
	for id, e := range s.images {
		if prefix == "" || e.hidden() || !strings.HasPrefix(id.Encoded(), prefix) {
			continue
		}
		if found != nil {
			return nil, noSuchImage(name) // as Docker says it for several
		}
		found = e
	}
	if found == nil {
		return nil, noSuchImage(name)
	}
	return found, nil
}

// exact returns a name with either a tag or a digest. If it has both, the digest counts, because tags move.
func exact(ref reference.Named) reference.Named {
	if d, ok := ref.(reference.Digested); ok {
		if c, err := reference.WithDigest(reference.TrimNamed(ref), d.Digest()); err == nil {
			return c
		}
	}
	return reference.TagNameOnly(ref)
}

// named returns the image with a name, or nil.
func (s *Store) named(ref reference.Named) *entry {
	for _, e := range s.images {
		if e.has(ref) {
			return e
		}
	}
	return nil
}

func (e *entry) has(ref reference.Named) bool {
	return slices.ContainsFunc(e.names, func(n reference.Named) bool { return n.String() == ref.String() })
}

// rename adds names to an image, taking them from other images, removes names from it, and writes the index. If that
// fails, all names are restored. The caller holds s.mu.
func (s *Store) rename(e *entry, add, remove []reference.Named) error {
	before := map[*entry][]reference.Named{}
	change := func(e *entry, names []reference.Named) {
		if _, ok := before[e]; !ok {
			before[e] = e.names
		}
		e.names = names
		e.describe()
	}
	without := func(e *entry, name reference.Named) {
		if e.has(name) {
			change(e, slices.DeleteFunc(slices.Clone(e.names), func(n reference.Named) bool {
				return n.String() == name.String()
			}))
		}
	}
	for _, name := range remove {
		without(e, name)
	}
	for _, name := range add {
		for _, other := range s.images {
			if other != e {
				without(other, name)
			}
		}
		if !e.has(name) {
			change(e, append(slices.Clone(e.names), name))
		}
	}
	err := s.writeIndex()
	if err != nil {
		for e, names := range before {
			e.names = names
			e.describe()
		}
	}
	return err
}

// Tag gives an image a name, which another image loses.
func (s *Store) Tag(source, target string) error {
	ref, err := reference.ParseNormalizedNamed(target)
	if err != nil {
		return invalid("%w", err)
	}
	if _, ok := ref.(reference.Digested); ok {
		return invalid("refusing to create a tag with a digest reference")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e, err := s.find(source)
	if err != nil {
		return err
	}
	return s.rename(e, []reference.Named{reference.TagNameOnly(ref)}, nil)
}

// Remove removes a name of an image, and the image with its last name. An ID removes all names if they are in one
// repository, or with force. It refuses to remove an image that a container uses; with force, a name of such an image
// can be removed.
func (s *Store) Remove(name string, force bool) ([]image.DeleteResponse, error) {
	s.mu.Lock()
	defer s.unlock()
	e, err := s.find(name)
	if err != nil {
		return nil, err
	}
	users := s.using[e.ID]
	if strings.HasPrefix(e.ID.String(), name) || strings.HasPrefix(e.ID.Encoded(), name) {
		switch {
		case len(users) > 0:
			return nil, conflict("unable to delete %s (cannot be forced) - image is being used by container %s",
				short(e.ID), shortID(users[0]))
		case len(e.names) > 0 && !force && !oneRepository(e.names):
			return nil, conflict("unable to delete %s (must be forced) - image is referenced in multiple repositories",
				short(e.ID))
		}
		return s.drop(e)
	}
	if !force && len(users) > 0 && oneRepository(e.names) {
		return nil, conflict("unable to remove repository reference %q (must force) - container %s is using its "+
			"referenced image %s", name, shortID(users[0]), short(e.ID))
	}
	ref, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return nil, invalid("%w", err)
	}
	gone := []reference.Named{exact(ref)}
	if _, ok := gone[0].(reference.Digested); !ok { // digests of a repository go with its last tag
		var digests []reference.Named
		tagged := false
		for _, n := range e.names {
			if _, ok := n.(reference.Digested); n.Name() == ref.Name() && ok {
				digests = append(digests, n)
			} else if n.Name() == ref.Name() && n.String() != gone[0].String() {
				tagged = true
			}
		}
		if !tagged {
			gone = append(gone, digests...)
		}
	}
	if len(gone) >= len(e.names) && len(users) == 0 {
		return s.drop(e)
	}
	if err := s.rename(e, nil, gone); err != nil {
		return nil, err
	}
	return untagged(gone), nil
}

// drop removes an image with all its names. The caller has s.mu, and releases it with unlock.
func (s *Store) drop(e *entry) ([]image.DeleteResponse, error) {
	delete(s.images, e.ID)
	if err := s.writeIndexWithout(); err != nil {
		s.images[e.ID] = e
		return nil, err
	}
	s.sweep()
	return append(untagged(e.names), image.DeleteResponse{Deleted: e.ID.String()}), nil
}

func untagged(names []reference.Named) (list []image.DeleteResponse) {
	for _, n := range names {
		list = append(list, image.DeleteResponse{Untagged: reference.FamiliarString(n)})
	}
	return list
}

// oneRepository reports whether an image's names are one tag at most, and digests in the same repository.
func oneRepository(names []reference.Named) bool {
	tags := 0
	for _, n := range names {
		if _, ok := n.(reference.Digested); !ok {
			tags++
		}
		if n.Name() != names[0].Name() {
			return false
		}
	}
	return len(names) > 0 && tags <= 1
}

// Prune removes the images that no container uses, except those that keep returns true for. With danglingOnly, it
// removes only those without a tag. It returns the number of bytes freed.
func (s *Store) Prune(keep func(Image) bool, danglingOnly bool) (int64, []image.DeleteResponse, error) {
	s.abandon("")
	var freed int64
	var removed []image.DeleteResponse
	for _, i := range s.List() {
		if danglingOnly && len(i.RepoTags) > 0 {
			continue
		}
		if keep != nil && keep(i) {
			continue
		}
		s.mu.Lock()
		e := s.images[i.ID] // it may have been removed or tagged meanwhile
		prunable := e != nil && (!danglingOnly || len(e.RepoTags) == 0)
		if prunable && len(s.using[i.ID]) == 0 {
			done, err := s.drop(e)
			if err != nil {
				s.unlock()
				return freed, removed, err
			}
			removed = append(removed, done...)
		}
		freed += s.unlock()
	}
	return freed, removed, nil
}

// invalid returns an errdefs.ErrInvalidArgument with a formatted message.
func invalid(format string, a ...any) error {
	return errdefs.ErrInvalidArgument.WithMessage(fmt.Errorf(format, a...).Error())
}

func conflict(format string, a ...any) error {
	return errdefs.ErrConflict.WithMessage("conflict: " + fmt.Sprintf(format, a...))
}

func short(d digest.Digest) string { return shortID(d.Encoded()) }

func shortID(id string) string { return id[:min(12, len(id))] }
