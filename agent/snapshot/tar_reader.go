package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/go-archive/compression"
)

// maxTarFile bounds a file in an archive, because archive/tar produces the zeros of every hole.
const maxTarFile = 1 << 44

const tarHeaderSize = 512

// endless turns the end of a reader into an error. Otherwise archive/tar would accept an archive that was cut off
// between two files.
type endless struct{ io.Reader }

var errCutOff = damaged("the archive ends too early")

func (r endless) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		err = errCutOff
		if n > 0 {
			err = nil
		}
	}
	return n, err
}

// ReadTar sends a tar archive, which may be compressed with gzip, to sink as one pass over a volume. It reads all of r.
//
// The volume's root comes first. The other entries keep the archive's order, so their parents may be missing, and a
// path may come twice; a Removed entry precedes all but directories. Names that are absolute or contain ".." are
// refused. The sink must refuse paths that lead through symbolic links.
func ReadTar(r io.Reader, volume string, sink Sink) error {
	buffered := bufio.NewReaderSize(r, BlockSize)
	if head, _ := buffered.Peek(8); compression.Detect(head) == compression.Gzip {
		plain, err := gzip.NewReader(buffered)
		if err != nil {
			return damaged("the archive: %v", err)
		}
		buffered = bufio.NewReader(plain)
	}
	if head, err := buffered.Peek(tarHeaderSize); len(head) > 0 && err == io.EOF {
		return damaged("this is not a tar archive: it is shorter than a header")
	}
	r = buffered
	in, buf := tar.NewReader(endless{r}), make([]byte, BlockSize)
	if err := sink.Entry(&Entry{Path: volume, Type: Dir, Mode: 0o755, ModTime: time.Now()}); err != nil {
		return err
	}
	for {
		h, err := in.Next()
		switch {
		case err == io.EOF:
			if err := readPadding(r, buf); err != nil {
				return err
			}
			return sink.End()
		case errors.Is(err, tar.ErrHeader):
			return damaged("this is not a tar archive, or one of its headers is invalid")
		case err != nil:
			return err
		case h.Typeflag == tar.TypeXGlobalHeader:
			continue
		}
		e, err := tarEntry(h, volume)
		if err == nil && e.Type != Dir {
			err = sink.Entry(&Entry{Path: e.Path, Type: Removed})
		}
		if err == nil {
			err = sink.Entry(e)
		}
		if err == nil {
			err = readTarFile(in, e, buf, sink)
		}
		if err != nil {
			return err
		}
	}
}

// readPadding reads what follows the end of an archive, and with that gzip's checksum.
func readPadding(r io.Reader, buf []byte) error {
	for {
		n, err := r.Read(buf)
		switch {
		case !bytes.Equal(buf[:n], zeros[:n]):
			return damaged("there is more data after the end of the archive")
		case err == io.EOF:
			return nil
		case err != nil:
			return fmt.Errorf("read the end of the archive: %w", err)
		}
	}
}

func tarPath(name, volume string) (string, error) {
	if path.IsAbs(name) || slices.Contains(strings.Split(name, "/"), "..") {
		return "", damaged("the archive has the path %.200q, which leads out of the volume", name)
	}
	return path.Join(volume, name), nil
}

func tarEntry(h *tar.Header, volume string) (e *Entry, err error) {
	for _, n := range []int64{int64(h.Uid), int64(h.Gid), h.Devmajor, h.Devminor} {
		if n < 0 || n >= math.MaxUint32 || h.Size > maxTarFile {
			return nil, damaged("%.200q has an invalid owner, device number or size", h.Name)
		}
	}
	e = &Entry{Mode: uint32(h.Mode & 0o7777), UID: uint32(h.Uid), GID: uint32(h.Gid), ModTime: h.ModTime.UTC()}
	for own, flag := range tarTypes {
		if flag == h.Typeflag {
			e.Type = own
		}
	}
	if h.Typeflag == tar.TypeGNUSparse {
		e.Type, e.Sparse = File, true
	}
	for record, value := range h.PAXRecords {
		if name, ok := strings.CutPrefix(record, xattrRecord); ok {
			e.Xattrs = append(e.Xattrs, Xattr{unescapeXattr.Replace(name), value})
		}
		e.Sparse = e.Sparse || strings.HasPrefix(record, "GNU.sparse.")
	}
	slices.SortFunc(e.Xattrs, func(a, b Xattr) int { return strings.Compare(a.Name, b.Name) })
	if e.Path, err = tarPath(h.Name, volume); err != nil {
		return nil, err
	}
	switch e.Type {
	case 0:
		return nil, damaged("%.200q has the unknown type %q", h.Name, h.Typeflag)
	case File:
		e.Size = h.Size
	case Symlink:
		e.Link = h.Linkname
	case HardLink:
		e.Link, err = tarPath(h.Linkname, volume)
	case CharDevice, BlockDevice:
		e.Major, e.Minor = uint32(h.Devmajor), uint32(h.Devminor)
	}
	return e, cmp.Or(err, e.Check())
}

func readTarFile(in io.Reader, e *Entry, buf []byte, sink Sink) error {
	for index := range e.Blocks() {
		data := buf[:e.BlockLen(index)]
		_, err := io.ReadFull(in, data)
		switch {
		case err != nil:
			return fmt.Errorf("%.200q: %w", e.Path, err)
		case !e.Sparse || !bytes.Equal(data, zeros[:len(data)]):
			err = sink.Block(index, data)
		case index%1024 == 1023:
			err = sink.Hole(index, 1) // lets the sink give up in a huge hole
		}
		if err != nil {
			return err
		}
	}
	return nil
}
