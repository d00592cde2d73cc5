package pgwal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"syscall"
)

// The values of DBState that matter here.
const (
	stateStandby    = 5
	stateProduction = 6
)

// The major versions of PostgreSQL whose formats are known.
const OldestVersion, NewestVersion = 12, 19

// ErrVersion is the error for any other version.
var ErrVersion = fmt.Errorf("meshswarm can read the WAL only of PostgreSQL %d to %d", OldestVersion, NewestVersion)

// minControlSize is the size of the oldest pg_control, with its checksum.
const minControlSize = 292

// floatFormat is a constant that each pg_control has at a known place.
const floatFormat = 1234567.0

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)

	errChecksum = errors.New("the checksum of global/pg_control does not match")
)

// control has the parts of global/pg_control that a Reader needs.
type control struct {
	system     uint64
	state      uint32
	checkpoint uint64 // the position of the last checkpoint's record
	redo       uint64 // the position at which a replay would begin
	timeline   uint32
	// promoted is set until the first checkpoint of a former standby. Until then, timeline is the previous timeline.
	promoted              bool
	minimal               bool // wal_level
	pageSize, segmentSize uint64
}

// layout has the offsets in pg_control that depend on its version.
type layout struct{ minRecoveryPoint, walLevel, floatFormat, pageSize, segmentSize int }

// layoutOf returns the layout for a PG_CONTROL_VERSION. Version 19 has a longer checkpoint, and one more size.
func layoutOf(version uint32) (_ layout, known bool) {
	if version <= 1800 {
		return layout{136, 172, 208, 224, 228}, version >= 1201
	}
	return layout{144, 180, 216, 236, 240}, version/100 == NewestVersion
}

// hasChecksum reports whether b begins with a whole pg_control. The checksum follows the last field, and versions keep
// adding fields that do not matter here.
func hasChecksum(b []byte) bool {
	for at := minControlSize - 4; at+4 <= len(b); at += 4 {
		if crc32.Checksum(b[:at], castagnoli) == le.Uint32(b[at:]) {
			return true
		}
	}
	return false
}

func parseControl(b []byte) (control, error) {
	if len(b) < minControlSize {
		return control{}, errChecksum
	}
	at, known := layoutOf(le.Uint32(b[8:]))
	if !known || math.Float64frombits(le.Uint64(b[at.floatFormat:])) != floatFormat {
		return control{}, ErrVersion
	}
	if !hasChecksum(b) {
		return control{}, errChecksum
	}
	c := control{
		system: le.Uint64(b), state: le.Uint32(b[16:]), checkpoint: le.Uint64(b[32:]), redo: le.Uint64(b[40:]),
		timeline: le.Uint32(b[48:]),
		promoted: le.Uint64(b[at.minRecoveryPoint:]) != 0, minimal: le.Uint32(b[at.walLevel:]) == 0,
		pageSize: uint64(le.Uint32(b[at.pageSize:])), segmentSize: uint64(le.Uint32(b[at.segmentSize:])),
	}
	validPage := bits.OnesCount64(c.pageSize) == 1 && c.pageSize >= 1<<10 && c.pageSize <= 64<<10
	if !validPage || !ValidSegmentSize(c.segmentSize) || (c.checkpoint|c.redo)%alignment != 0 {
		return control{}, errors.New("global/pg_control has impossible values")
	}
	return c, nil
}

// readControl reads global/pg_control. It retries after a wrong checksum, because the server overwrites the file in
// place.
func readControl(dir *os.Root) (c control, err error) {
	f, err := openFile(dir, "global/pg_control")
	if err != nil {
		return c, err
	}
	defer f.Close()
	for range 3 {
		var b []byte
		if b, err = readAt(f, make([]byte, 512), 0); err != nil {
			return c, err
		}
		if c, err = parseControl(b); !errors.Is(err, errChecksum) {
			break
		}
	}
	return c, err
}

// openFile opens a file for reading. A task controls the directory and could replace the file with a pipe, so that must
// not block.
func openFile(dir *os.Root, name string) (*os.File, error) {
	return dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// readAt reads up to len(b) bytes of a file at offset.
func readAt(f *os.File, b []byte, offset int64) ([]byte, error) {
	n, err := f.ReadAt(b, offset)
	if n > 0 {
		err = nil
	}
	return b[:n], err
}

// checkLayout returns an error if a part of the database is outside its directory.
func checkLayout(dir *os.Root) error {
	if info, err := dir.Lstat("pg_wal"); err != nil || !info.IsDir() {
		return errElsewhere
	}
	if info, err := dir.Lstat("pg_tblspc"); err != nil || !info.IsDir() {
		return nil
	}
	tablespaces, err := fs.ReadDir(dir.FS(), "pg_tblspc")
	if len(tablespaces) > 0 {
		return errors.New("the database has a tablespace")
	}
	return err
}

// ValidSegmentSize reports whether PostgreSQL allows a size for the files of its WAL.
func ValidSegmentSize(size uint64) bool {
	return bits.OnesCount64(size) == 1 && size >= 1<<20 && size <= 1<<30
}

// Segment returns the path, from the data directory, of the file that has a position of the WAL.
func Segment(timeline uint32, segmentSize, lsn uint64) string {
	return fmt.Sprintf("pg_wal/%08X%08X%08X", timeline, lsn>>32, uint64(uint32(lsn))/segmentSize)
}
