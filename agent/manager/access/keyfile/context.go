package keyfile

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"path"

	"github.com/moby/go-archive/compression"
)

const blockSize = 512

// partRecord marks the entries that meshswarm's command adds to a context, as package build reads them. Those with the
// value "secret" are build secrets, which may be keys.
const partRecord = "MESHSWARM.part"

// LeftOutOfBuild is the note for a key that a build does not get.
func (k Key) LeftOutOfBuild(name string) string {
	return fmt.Sprintf("%s, so the build does not get it. If an earlier build has copied it into an image, %s",
		k.Describe(name), k.Kind.Rotation())
}

// RefusalOfBuild is the error for a file with an embedded key in a build's context.
func (k Key) RefusalOfBuild(name string) error {
	return fmt.Errorf("%s, and %w: take it out of that file, or add the file to .dockerignore", k.Describe(name),
		ErrRefused)
}

// Context filters the archive with a build's context.
type Context struct {
	// LeftOut is called for each key.
	LeftOut func(name string, key Key)
	// Check, which may be nil, can refuse the file with the name Dockerfile.
	Check      func(dockerfile []byte) error
	Dockerfile string
}

// maxDockerfile is how much of a Dockerfile is checked, in bytes.
const maxDockerfile = 1 << 20

// Copy copies a tar archive without its keys, and leaves all other bytes as they are. It removes a compression with
// gzip. It passes on whatever it cannot parse, for the engine to judge, and fails if a file has an embedded key.
func (c Context) Copy(to io.Writer, from io.Reader) error {
	buffered := bufio.NewReaderSize(from, 64<<10)
	from = buffered
	if head, _ := buffered.Peek(8); compression.Detect(head) == compression.Gzip {
		plain, err := gzip.NewReader(buffered)
		if err != nil {
			return err
		}
		from = plain
	}

	s := &stream{from: from, to: to}
	archive := tar.NewReader(s)
	dropped := map[[2]string]bool{}
	for {
		h, err := s.next(archive)
		if err != nil {
			return s.finish()
		}

		part := h.PAXRecords[partRecord]
		isKey := h.Typeflag == tar.TypeLink && dropped[[2]string{part, h.Linkname}]
		if h.Typeflag == tar.TypeReg && part != "secret" {
			if isKey, err = c.examine(h, archive); err != nil {
				return err
			}
		}
		if isKey && len(dropped) < maxDropped {
			dropped[[2]string{part, h.Name}] = true
		}

		if err := s.pass(archive, isKey); err != nil {
			return err
		}
	}
}

// maxDropped limits the keys whose hard links are left out, too. The engine refuses a link to any further one.
const maxDropped = 100

// examine reads the beginning of a file, and reports whether it is a key.
func (c Context) examine(h *tar.Header, content io.Reader) (isKey bool, _ error) {
	if c.Check != nil && path.Clean(h.Name) == path.Clean(c.Dockerfile) {
		text, err := io.ReadAll(io.LimitReader(content, maxDockerfile))
		if err != nil {
			return false, err
		}
		return false, c.Check(text)
	}

	key, err := Finder{}.read(h.Name, content, h.Size)
	switch {
	case err != nil:
		return false, err
	case key.Embedded:
		return false, key.RefusalOfBuild(h.Name)
	case key.Found():
		c.LeftOut(h.Name, key)
	}
	return key.Found(), nil
}

// stream holds back the bytes that a tar.Reader has read, until it is known whether their entry is passed on.
type stream struct {
	from io.Reader
	to   io.Writer
	// offset counts the bytes that were read.
	offset int64
	held   bytes.Buffer
	// entry is where the bytes of the current entry go, or nil while they are held.
	entry io.Writer
	// err is the first error of the source or the destination.
	err error
}

// maxHeld limits the headers of one entry, together with the beginning of its content.
const maxHeld = 4 << 20

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.from.Read(p)
	s.offset += int64(n)
	if err != nil && err != io.EOF {
		s.err = err
	}

	if s.entry == nil {
		s.held.Write(p[:n])
	} else if _, err := s.entry.Write(p[:n]); err != nil {
		s.err = err
	}
	if s.held.Len() > maxHeld {
		s.err = fmt.Errorf("an entry of the context has more than %d MiB of headers", maxHeld>>20)
	}

	if s.err != nil {
		return 0, s.err
	}
	return n, err
}

// next reads the header of the next entry. The padding before it still belongs to the last entry.
func (s *stream) next(archive *tar.Reader) (*tar.Header, error) {
	last, padding := s.entry, int(-s.offset&(blockSize-1))
	s.entry = nil
	h, err := archive.Next()
	if last != nil && s.err == nil {
		_, s.err = last.Write(s.held.Next(padding))
	}
	if s.err != nil {
		return nil, s.err
	}
	return h, err
}

// pass passes on or drops the current entry.
func (s *stream) pass(archive *tar.Reader, drops bool) error {
	s.entry = s.to
	if drops {
		s.entry = io.Discard
	}
	if _, err := s.held.WriteTo(s.entry); err != nil {
		return err
	}

	_, err := io.Copy(io.Discard, archive)
	return err
}

// finish passes on all that follows the last entry.
func (s *stream) finish() error {
	if s.err != nil {
		return s.err
	}

	_, err := io.Copy(s.to, io.MultiReader(&s.held, s.from))
	return err
}
