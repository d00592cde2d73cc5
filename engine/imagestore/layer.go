package imagestore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/moby/go-archive/compression"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// maxWindow is how much memory the window of a zstd archive may need.
const maxWindow = 128 << 20

// decompress returns the content of an archive that may be compressed. Its kind is seen from its first bytes, because
// media types are not always right.
func decompress(r io.Reader) (io.ReadCloser, error) {
	in := bufio.NewReaderSize(r, 128<<10)
	head, _ := in.Peek(8) // a shorter one is no archive, which its reader will find
	switch compression.Detect(head) {
	case compression.Gzip:
		return gzip.NewReader(in)
	case compression.Zstd:
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, err
		}
		return zstdReader{z.IOReadCloser()}, nil
	case compression.Bzip2, compression.Xz:
		return nil, errors.New("compressed with bzip2 or xz: only gzip and zstd can be read")
	}
	return io.NopCloser(in), nil
}

// ahead reads in a goroutine of its own, so that a layer is decompressed while its files are written.
type ahead struct {
	full chan []byte
	free chan []byte
	err  error // after full is closed
	rest []byte
	last []byte
	stop chan struct{}
}

func readAhead(r io.Reader) *ahead {
	a := &ahead{full: make(chan []byte, 4), free: make(chan []byte, 4), stop: make(chan struct{})}
	for range cap(a.free) {
		a.free <- make([]byte, 128<<10)
	}
	go func() {
		defer close(a.full)
		for a.err == nil {
			select {
			case b := <-a.free:
				n := 0
				for n < len(b) && a.err == nil {
					var m int
					m, a.err = r.Read(b[n:])
					n += m
				}
				a.full <- b[:n]
			case <-a.stop:
				return
			}
		}
	}()
	return a
}

func (a *ahead) Read(b []byte) (int, error) {
	for len(a.rest) == 0 {
		if a.last != nil {
			a.free <- a.last[:cap(a.last)]
			a.last = nil
		}
		next, ok := <-a.full
		if !ok {
			return 0, a.err
		}
		a.last, a.rest = next, next
	}
	n := copy(b, a.rest)
	a.rest = a.rest[n:]
	return n, nil
}

// Close ends the goroutine. The reader under it is not used any more afterwards.
func (a *ahead) Close() error {
	close(a.stop)
	for range a.full {
	}
	return nil
}

// contextReader ends with its context.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(b []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.r.Read(b)
}

// readLayer waits until layer i of an image has arrived, calls use with its uncompressed archive, and verifies its
// digest.
func (s *Store) readLayer(
	ctx context.Context, e *entry, m ocispec.Manifest, i int, r layerReady, use func(io.Reader) error,
) error {
	if r.wait != nil {
		if err := r.wait(i); err != nil {
			return err
		}
	}
	read := int64(0)
	count := func(n int) {
		read += int64(n)
		if r.unpacked != nil {
			r.unpacked(i, read, false)
		}
	}
	f, err := s.openLayer(e, m, i)
	if err == nil {
		defer f.Close()
		err = verified(contextReader{ctx, counter{f, count}}, e.Layers[i], use)
	}
	if err != nil {
		return fmt.Errorf("layer %d of %d of the image: %w", i+1, len(m.Layers), err)
	}
	if r.unpacked != nil {
		r.unpacked(i, read, true)
	}
	return nil
}

// verified calls use for the content of a layer, and compares its digest, which is in the image's configuration.
func verified(layer io.Reader, want digest.Digest, use func(io.Reader) error) error {
	plain, err := decompress(layer)
	if err != nil {
		return fmt.Errorf("decompress: %w", err)
	}
	defer plain.Close()
	in := readAhead(plain)
	defer in.Close()
	sum := want.Verifier()
	both := io.TeeReader(in, sum)
	if err := use(both); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, both); err != nil {
		return err
	}
	if !sum.Verified() {
		return errors.New("its content is not what the image's configuration says (another digest)")
	}
	return nil
}

// counter reports how much was read.
type counter struct {
	r     io.Reader
	count func(int)
}

func (c counter) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.count(n)
	return n, err
}

// layerType returns the media type of a layer.
func (s directory) layerType(d digest.Digest) string {
	f, err := os.Open(s.blob(d))
	if err != nil {
		return ocispec.MediaTypeImageLayer // reading it fails, too
	}
	defer f.Close()
	plain, err := decompress(f)
	if err != nil {
		return ocispec.MediaTypeImageLayer
	}
	defer plain.Close()
	switch plain.(type) {
	case *gzip.Reader:
		return ocispec.MediaTypeImageLayerGzip
	case zstdReader:
		return ocispec.MediaTypeImageLayerZstd
	}
	return ocispec.MediaTypeImageLayer
}

// zstdReader is a reader of a zstd archive.
type zstdReader struct{ io.ReadCloser }

// readPlain copies the content of a layer.
func (s directory) readPlain(d digest.Digest, w io.Writer) error {
	f, err := os.Open(s.blob(d))
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := decompress(f)
	if err != nil {
		return err
	}
	defer plain.Close()
	_, err = io.Copy(w, plain)
	return err
}
