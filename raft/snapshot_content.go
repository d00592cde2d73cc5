package raft

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/state"
)

// A snapshot's content is compressed after its first line. That line has the level, so a program recognizes a snapshot
// that is too new for it. Snapshots below level 6 are not compressed.
const (
	zstdMagic  = "\x28\xb5\x2f\xfd"
	zstdWindow = 256 << 10
)

// persist writes a snapshot's content, and returns its size before compression.
func persist(v state.View, to io.Writer) (size int64, err error) {
	rest, err := zstd.NewWriter(to, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(zstdWindow), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return 0, err
	}

	out := &counter{Writer: &lineSplitter{first: to, rest: rest}}
	err = errors.Join(v.Snapshot(out), rest.Close())
	return out.n, err
}

// lineSplitter passes the first line to one writer, and the rest to another.
type lineSplitter struct{ first, rest io.Writer }

func (s *lineSplitter) Write(p []byte) (int, error) {
	if s.first == nil {
		return s.rest.Write(p)
	}
	end := bytes.IndexByte(p, '\n') + 1
	if end == 0 {
		return s.first.Write(p)
	}
	n, err := s.first.Write(p[:end])
	if err != nil {
		return n, err
	}
	s.first = nil
	n, err = s.rest.Write(p[end:])
	return end + n, err
}

// restore loads a snapshot's content in either form. It copies the uncompressed content to plain.
func restore(store *state.Store, from io.Reader, plain io.Writer) error {
	in := bufio.NewReader(from)
	line, err := in.ReadSlice('\n')
	first := bytes.NewReader(bytes.Clone(line))
	var magic []byte
	if err == nil {
		magic, err = in.Peek(len(zstdMagic))
	}
	isMalformed := errors.Is(err, io.EOF) || errors.Is(err, bufio.ErrBufferFull) // the store says what is wrong
	if err != nil && !isMalformed {
		return fmt.Errorf("read snapshot: %w", err)
	}
	var rest io.Reader = in
	if string(magic) == zstdMagic {
		z, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(32*zstdWindow))
		if err != nil {
			return err
		}
		defer z.Close()
		rest = z
	}
	return store.Restore(io.TeeReader(io.MultiReader(first, rest), plain))
}
