package imagestore

import (
	"archive/tar"
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/klauspost/compress/gzip"
)

// piece is a regular file of a layer's archive. The last piece is no file, and marks the archive's end.
type piece struct {
	before int64  // bytes of the headers since the last piece
	size   int64  // bytes that the headers lack here
	path   string // of the content, in the layer's directory
}

// pieceFormat is a line of piecesFile.
const pieceFormat = "%d %d %q\n"

// splitter reads an archive. It writes the contents of its files to dataDir, and all other bytes to headers, so that
// the archive can be made again with the same digest: also one that has a name twice, or sparse files.
type splitter struct {
	dir     string
	from    io.Reader
	headers io.Writer
	out     *erofsWriter // used because it writes holes and checks the disk's free space
	pieces  []piece
	before  int64
	cutting bool
}

func (l *splitter) Read(b []byte) (int, error) {
	n, err := l.from.Read(b)
	if !l.cutting {
		l.before += int64(n)
		if _, err := l.headers.Write(b[:n]); err != nil {
			return 0, err
		}
	}
	return n, err
}

// apply adds the archive to a tree.
func (l *splitter) apply(ctx context.Context, t *tree, r io.Reader) error {
	l.from = r
	if err := t.apply(ctx, l); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, l) // what follows the last file
	return err
}

// data writes a file's content, and returns the number of its piece.
func (l *splitter) data(h *tar.Header, r io.Reader) (uint32, error) {
	p := piece{before: l.before, path: filepath.Join(dataDir, strconv.Itoa(len(l.pieces)))}
	f, err := os.OpenFile(filepath.Join(l.dir, p.path), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return 0, err
	}
	l.cutting = !isSparse(h)
	if l.cutting { // a sparse file's bytes in the archive differ from its content, so they stay in headers
		p.size = h.Size
	}
	l.before = 0
	l.out.f = f
	l.out.next = 0
	l.out.written += blockSize // the smallest file takes one
	_, err = l.out.data(r, uint64(h.Size))
	l.cutting = false
	l.pieces = append(l.pieces, p)
	if err == nil {
		err = f.Truncate(h.Size)
	}
	return uint32(len(l.pieces) - 1), errors.Join(err, f.Close())
}

func isSparse(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return true
		}
	}
	return h.Typeflag == tar.TypeGNUSparse
}

// writePieces writes piecesFile.
func (l *splitter) writePieces() error {
	return writeCompressed(filepath.Join(l.dir, piecesFile), func(w io.Writer) error {
		for _, p := range append(l.pieces, piece{before: l.before}) {
			if _, err := fmt.Fprintf(w, pieceFormat, p.before, p.size, p.path); err != nil {
				return err
			}
		}
		return nil
	})
}

func writeCompressed(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	buffer := bufio.NewWriter(f)
	w := gzip.NewWriter(buffer)
	return errors.Join(write(w), w.Close(), buffer.Flush(), f.Close())
}

func readCompressed(path string, read func(*bufio.Reader) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	r, err := gzip.NewReader(f)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return read(bufio.NewReader(r))
}

// readPieces reads the piecesFile of a layer.
func readPieces(dir string) (pieces []piece, err error) {
	err = readCompressed(filepath.Join(dir, piecesFile), func(r *bufio.Reader) error {
		for {
			p, err := readPiece(r)
			if err != nil {
				return fmt.Errorf("read the list of files in %s: %w", dir, noEOF(err))
			}
			pieces = append(pieces, p)
			if p.path == "" {
				return nil
			}
		}
	})
	return pieces, err
}

// readPiece reads a line of pieceFormat. With fmt.Fscanf, that would take longer than looking at the file itself.
func readPiece(r *bufio.Reader) (p piece, err error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return p, err
	}
	before, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
	size, path, _ := strings.Cut(rest, " ")

	if p.before, err = strconv.ParseInt(before, 10, 64); err != nil {
		return p, err
	}
	if p.size, err = strconv.ParseInt(size, 10, 64); err != nil {
		return p, err
	}
	p.path, err = strconv.Unquote(path)
	return p, err
}

// joined calls use with the archive of an unpacked layer. open returns the content of a file.
func joined(dir string, open func(path string) (io.ReadCloser, error), use func(io.Reader) error) error {
	pieces, err := readPieces(dir)
	if err != nil {
		return err
	}
	return readCompressed(filepath.Join(dir, headersFile), func(headers *bufio.Reader) error {
		j := &joiner{headers: headers, pieces: pieces, open: open}
		defer j.closeFile()
		return use(j)
	})
}

// joiner rebuilds a layer's archive by reading headers and the contents of files in turn. It consumes its pieces.
type joiner struct {
	headers io.Reader
	pieces  []piece
	open    func(path string) (io.ReadCloser, error)
	file    io.ReadCloser // of the first piece
}

func (j *joiner) Read(b []byte) (n int, err error) {
	for ; len(j.pieces) > 0; j.pieces = j.pieces[1:] {
		p := &j.pieces[0]
		from, left := j.headers, &p.before
		if p.before == 0 && p.size == 0 {
			j.closeFile()
			continue
		}
		if p.before == 0 {
			if j.file == nil {
				if j.file, err = j.open(p.path); err != nil {
					return 0, err
				}
			}
			from, left = j.file, &p.size
		}
		n, err = io.ReadFull(from, b[:min(int64(len(b)), *left)])
		*left -= int64(n)
		return n, noEOF(err)
	}
	return 0, io.EOF
}

func (j *joiner) closeFile() {
	if j.file != nil {
		_ = j.file.Close()
		j.file = nil
	}
}

// join writes the archive of an unpacked layer.
func join(dir string, w io.Writer) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	out := bufio.NewWriterSize(w, 128<<10)
	open := func(path string) (io.ReadCloser, error) { return root.Open(path) }
	return joined(dir, open, func(r io.Reader) error {
		_, err := io.Copy(struct{ io.Writer }{out}, r) // without ReadFrom, which would pass the buffer by
		return errors.Join(err, out.Flush())
	})
}

// unread is an endless reader of arbitrary bytes. It stands in for the contents of files when only the headers matter.
type unread struct{}

func (unread) Read(b []byte) (int, error) { return len(b), nil }
func (unread) Close() error               { return nil }
