package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
)

const (
	tarBlock    = 512
	xattrRecord = "SCHILY.xattr."
	// maxExtents keeps the map of a sparse file below the 1 MiB that archive/tar reads. Further holes become zeros.
	maxExtents = 30000
)

var (
	tarTypes = map[Type]byte{Dir: tar.TypeDir, File: tar.TypeReg, Symlink: tar.TypeSymlink, HardLink: tar.TypeLink,
		CharDevice: tar.TypeChar, BlockDevice: tar.TypeBlock, FIFO: tar.TypeFifo}
	// These are GNU tar's escapes in the names of extended attributes.
	escapeXattr   = strings.NewReplacer("%", "%25", "=", "%3D")
	unescapeXattr = strings.NewReplacer("%25", "%", "%3D", "=")

	zeros [BlockSize]byte
)

// TarWriter is a Sink that writes the first pass over one volume as a pax archive, with ./ as the volume's root. It
// leaves out sockets, as tar does. Only End writes the end of the archive, so ReadTar refuses one that was broken off.
type TarWriter struct {
	out        *bufio.Writer
	scratchDir string
	volume     string
	at         cursor

	// file is the header of the open file, and position the end of the data that it has got.
	file     *tar.Header
	position int64
	// The map of a sparse file precedes its data, which waits in scratch.
	scratch *os.File
	release func()
	extents [][2]int64
}

// NewTarWriter returns a TarWriter. The data of one sparse file at a time goes through scratchDir; empty means the
// system's directory for temporary files.
func NewTarWriter(w io.Writer, scratchDir string) *TarWriter {
	return &TarWriter{out: bufio.NewWriterSize(w, BlockSize), scratchDir: scratchDir}
}

// Entry implements Sink.
func (t *TarWriter) Entry(e *Entry) (err error) {
	if err := cmp.Or(t.endFile(), t.at.enter(e)); err != nil || e.Type == Socket {
		return err
	}
	t.volume = cmp.Or(t.volume, e.Volume())
	if t.volume != e.Volume() || e.Type == Removed {
		return errors.New("an archive takes only the first pass over one volume")
	}
	h := &tar.Header{Format: tar.FormatPAX, Typeflag: tarTypes[e.Type], Name: "." + e.Path[len(t.volume):],
		Linkname: e.Link, Size: e.Size, Mode: int64(e.Mode), Uid: int(e.UID), Gid: int(e.GID), ModTime: e.ModTime,
		Devmajor: int64(e.Major), Devminor: int64(e.Minor), PAXRecords: map[string]string{}}
	for _, x := range e.Xattrs {
		h.PAXRecords[xattrRecord+escapeXattr.Replace(x.Name)] = x.Value
	}
	switch e.Type {
	case Dir:
		h.Name += "/"
	case HardLink:
		h.Linkname = "." + e.Link[len(t.volume):]
	case File:
		t.file, t.position, t.extents = h, 0, nil
		if e.Sparse && e.Size > 0 {
			t.scratch, t.release, err = scratchFile(t.scratchDir)
			return err
		}
	}
	return t.header(h, nil)
}

// header writes a header. archive/tar drops the records of sparse files, so they go through it under other names.
func (t *TarWriter) header(h *tar.Header, sparse map[string]string) error {
	alias := "GNU" + rand.Text()[:len(".sparse.")]
	for name, value := range sparse {
		h.PAXRecords[alias+name] = value
	}
	var b bytes.Buffer
	if err := tar.NewWriter(&b).WriteHeader(h); err != nil {
		return fmt.Errorf("%.200q: %w", t.at.entry.Path, err)
	}
	_, err := t.out.Write(bytes.Replace(b.Bytes(), []byte(" "+alias), []byte(" GNU.sparse."), len(sparse)))
	return err
}

func writeZeros(w io.Writer, n int64) (err error) {
	for ; n > 0 && err == nil; n -= BlockSize {
		_, err = w.Write(zeros[:min(n, BlockSize)])
	}
	return err
}

// Block implements Sink.
func (t *TarWriter) Block(index int64, data []byte) error {
	if err := t.at.block(index, len(data)); err != nil {
		return err
	}
	var w io.Writer = t.out
	start, end := index*BlockSize, index*BlockSize+int64(len(data))
	if t.scratch != nil {
		skipsHole := start > t.position && len(t.extents) < maxExtents
		if len(t.extents) == 0 || skipsHole {
			t.extents = append(t.extents, [2]int64{start, end})
			t.position = start
		}
		t.extents[len(t.extents)-1][1] = end
		w = t.scratch
	}
	if err := writeZeros(w, start-t.position); err != nil {
		return err
	}
	t.position = end
	_, err := w.Write(data)
	return err
}

// Hole implements Sink.
func (t *TarWriter) Hole(index, count int64) error { return t.at.span(index, count) }

func (t *TarWriter) endFile() error {
	h := t.file
	t.file = nil
	if h == nil {
		return nil
	}
	if t.scratch == nil {
		return writeZeros(t.out, h.Size-t.position+(-h.Size&(tarBlock-1)))
	}
	defer t.Close()
	// This is GNU's sparse format 1.0. An empty extent at the end gives the file its size.
	sparse := map[string]string{"major": "1", "minor": "0", "name": h.Name, "realsize": strconv.FormatInt(h.Size, 10)}
	layout, size := fmt.Appendf(nil, "%d\n", len(t.extents)+1), int64(0)
	for _, e := range append(t.extents, [2]int64{h.Size, h.Size}) {
		layout, size = fmt.Appendf(layout, "%d\n%d\n", e[0], e[1]-e[0]), size+e[1]-e[0]
	}
	layout = append(layout, zeros[:-len(layout)&(tarBlock-1)]...)
	h.Name, h.Size = "./GNUSparseFile.0/"+h.Name[2:], int64(len(layout))+size
	if err := t.header(h, sparse); err != nil {
		return err
	}
	data := io.MultiReader(bytes.NewReader(layout), io.NewSectionReader(t.scratch, 0, size))
	if _, err := io.CopyN(t.out, data, h.Size); err != nil {
		return err
	}
	return writeZeros(t.out, -size&(tarBlock-1))
}

// End implements Sink.
func (t *TarWriter) End() error {
	if err := t.endFile(); err != nil {
		return err
	}
	return cmp.Or(writeZeros(t.out, 2*tarBlock), t.out.Flush())
}

// Close frees the scratch file of a pass that has not ended.
func (t *TarWriter) Close() {
	if t.scratch != nil {
		t.release()
		t.scratch = nil
	}
}
