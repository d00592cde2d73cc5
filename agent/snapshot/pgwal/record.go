package pgwal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
)

const (
	// alignment is the number of bytes to which records are aligned.
	alignment = 8
	// The sizes of the headers of a record, a page, and the first page of a segment.
	recordHeader, pageHeader, longHeader = 24, 24, 40
	// flagContinues is set in a page that begins with the rest of a record.
	flagContinues = 1

	// The IDs of three resource managers, and two record types of managerXLog.
	managerXLog, managerDatabase, managerTablespace = 0, 4, 5
	infoShutdown, infoSwitch                        = 0x00, 0x40
	// infoFileCopy is XLOG_DBASE_CREATE_FILE_COPY of managerDatabase, which is XLOG_DBASE_CREATE up to version 14.
	// ALTER DATABASE SET TABLESPACE writes it, too.
	infoFileCopy = 0x00

	// maxWindow limits the memory for a batch, and so the size of a record.
	maxWindow = 128 << 20
)

// record describes a WAL record whose checksum matches. end is rounded up to the alignment.
type record struct {
	start, end, previous uint64
	manager, info        byte
}

func (r record) is(manager, info byte) bool { return r.manager == manager && r.info&0xf0 == info }

func roundUp(n, unit uint64) uint64 { return (n + unit - 1) / unit * unit }

// window buffers the WAL from position start on, and reads more on demand. Each byte is read only once, so a Batch
// contains exactly the bytes that were checked, even if the server changes the files meanwhile.
type window struct {
	files   *segments
	control *control
	start   uint64
	data    []byte
	err     error
}

// at returns n bytes at a position, or nil if the files lack them.
func (w *window) at(lsn, n uint64) []byte {
	size := w.control.segmentSize
	for have := uint64(len(w.data)); w.start+have < lsn+n; have = uint64(len(w.data)) {
		if have >= maxWindow {
			w.err = fmt.Errorf("a record of the WAL is larger than %d MiB", (maxWindow-batchSize)>>20)
			return nil
		}
		from := w.start + have
		step := min(max(have, 2*w.control.pageSize), 1<<20, size-from%size)
		w.data = slices.Grow(w.data, int(step))
		got, err := w.files.read(w.data[have:have+step], from)
		if err != nil {
			if !errors.Is(err, fs.ErrNotExist) && err != io.EOF {
				w.err = err
			}
			return nil
		}
		w.data = w.data[:len(w.data)+len(got)]
	}
	return w.data[lsn-w.start:][:n]
}

// enter checks and skips the page header at lsn, and returns the position after it. If no page begins there, it returns
// lsn. left is the remaining length of the record that should continue there, or 0. The check detects recycled files,
// which still contain the pages of their former position.
func (w *window) enter(lsn, left uint64) (_ uint64, ok bool) {
	if lsn%w.control.pageSize != 0 {
		return lsn, true
	}
	h := w.at(lsn, longHeader)
	if h == nil || le.Uint64(h[8:]) != lsn {
		return 0, false
	}
	if continues := le.Uint16(h[2:])&flagContinues != 0; continues != (left > 0) {
		return 0, false
	}
	if left > 0 && uint64(le.Uint32(h[16:])) != left {
		return 0, false
	}
	if lsn%w.control.segmentSize != 0 {
		return lsn + pageHeader, true
	}
	return lsn + longHeader, le.Uint64(h[24:]) == w.control.system
}

// record returns the record that follows a position. There is none at the end of the WAL, or while it is being written.
func (w *window) record(lsn uint64) (r record, ok bool) {
	if r.start, ok = w.enter(lsn, 0); !ok {
		return r, false
	}
	length := w.at(r.start, 4)
	if length == nil || le.Uint32(length) < recordHeader {
		return r, false
	}
	var header [recordHeader]byte
	var sum uint32
	lsn, missing := r.start, header[:]
	for left := uint64(le.Uint32(length)); left > 0; {
		if lsn, ok = w.enter(lsn, left); !ok {
			return r, false
		}
		n := min(left, w.control.pageSize-lsn%w.control.pageSize)
		part := w.at(lsn, roundUp(n, alignment))
		if part == nil {
			return r, false
		}
		taken := copy(missing, part[:n])
		sum = crc32.Update(sum, castagnoli, part[taken:n])
		lsn += n
		left -= n
		missing = missing[taken:]
	}
	r.end = roundUp(lsn, alignment)
	r.previous = le.Uint64(header[8:])
	r.info, r.manager = header[16], header[17]
	return r, crc32.Update(sum, castagnoli, header[:20]) == le.Uint32(header[20:])
}
