package engine

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/docker/docker/errdefs"
	"github.com/moby/go-archive/compression"
)

// withPlainArchive calls unpack with a tar archive that may have been compressed. Decompression can run xz or unpigz,
// so it has to happen here, where these programs are the machine's and not a container's.
func withPlainArchive(content io.Reader, unpack func(io.Reader) error) error {
	const longestMagic = 10
	in := bufio.NewReader(content)
	magic, _ := in.Peek(longestMagic) // anything shorter is not compressed
	if compression.Detect(magic) == compression.None {
		return unpack(in)
	}
	plain, w := io.Pipe()
	defer plain.Close()
	failed := make(chan error, 1)
	go func() {
		defer w.Close()
		if err := decompressArchive(in, w); err != nil {
			failed <- err
		}
	}()
	err := unpack(plain)
	select {
	case cause := <-failed: // to unpack, this may have looked like the end of the archive
		return errdefs.InvalidParameter(fmt.Errorf("decompress the archive: %w", cause))
	default:
		return err
	}
}

// decompressArchive stops at the end of the tar archive, because some programs pad their compressed output.
func decompressArchive(in io.Reader, out io.Writer) error {
	plain, err := compression.DecompressStream(in)
	if err != nil {
		return err
	}
	defer plain.Close()
	entries := tar.NewReader(io.TeeReader(plain, out))
	for err == nil {
		_, err = entries.Next()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
