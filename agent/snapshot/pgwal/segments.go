package pgwal

import "os"

// segments reads the files of the WAL, and keeps each open until it has been read to its end. A checkpoint that follows
// a switch renames or removes the last file at once.
type segments struct {
	dir      *os.Root
	timeline uint32
	size     uint64
	open     map[uint64]*os.File // by the position of their first byte
}

// read reads up to len(b) bytes at a position, from one file.
func (s *segments) read(b []byte, lsn uint64) ([]byte, error) {
	offset := lsn % s.size
	if s.open[lsn-offset] == nil {
		f, err := openFile(s.dir, Segment(s.timeline, s.size, lsn))
		if err != nil {
			return nil, err
		}
		s.open[lsn-offset] = f
	}
	return readAt(s.open[lsn-offset], b, int64(offset))
}

// closeBefore closes the files that have nothing from a position on.
func (s *segments) closeBefore(lsn uint64) {
	for first, f := range s.open {
		if first+s.size <= lsn {
			_ = f.Close() // it was only read
			delete(s.open, first)
		}
	}
}
