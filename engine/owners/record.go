package owners

import (
	"encoding/binary"
	"math"
	"strconv"
)

// Owner is a user and a group, as tasks see them.
type Owner struct{ UID, GID uint32 }

// Xattr is an extended attribute.
type Xattr struct{ Name, Value string }

// Record is the metadata that tasks see for a file, but that the account could not set on it.
type Record struct {
	Owner
	// Mode is as chmod(2) takes it.
	Mode uint32
	// Device is 'c' or 'b' for an empty file that stands for a device, else 0.
	Device       byte
	Major, Minor uint32
	// Xattrs are those that the kernel has refused, sorted by name.
	Xattrs []Xattr
}

// The attribute's value has the format of an entry of package snapshot, which is not imported because processes that
// start early need this package. The path is "v/" followed by the file's real mode at the time of writing. Stored
// attributes of 0.3 have "v/f" instead, and a mode only for devices.

// The numbers of an entry, after its path and its link.
const (
	fieldType = iota
	fieldMode
	fieldUID
	fieldGID
	fieldSeconds
	fieldNanoseconds
	fieldSize
	fieldMajor
	fieldMinor
	fieldSparse
	fields
)

func pathFor(actual uint32) string { return "v/" + strconv.FormatUint(uint64(actual&0o7777), 8) }

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// Encode returns the attribute's value for a file with the real mode actual.
func (r Record) Encode(actual uint32) []byte {
	b := appendText(appendText(nil, pathFor(actual)), "")
	numbers := [fields]uint32{
		fieldType: 'f', fieldMode: r.Mode, fieldUID: r.UID, fieldGID: r.GID, fieldMajor: r.Major, fieldMinor: r.Minor,
	}
	if r.Device != 0 {
		numbers[fieldType] = uint32(r.Device)
	}
	for _, n := range numbers {
		b = binary.AppendUvarint(b, uint64(n))
	}
	for _, x := range r.Xattrs {
		b = appendText(appendText(b, x.Name), x.Value)
	}
	return b
}

// reader decodes the fields of an attribute's value. It sets bad if a field is missing.
type reader struct {
	rest []byte
	bad  bool
}

func (d *reader) number() uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.bad = true
	}
	d.rest = d.rest[max(n, 0):]
	return v
}

func (d *reader) text() (s string) {
	n := d.number()
	d.bad = d.bad || n > uint64(len(d.rest))
	if !d.bad {
		s, d.rest = string(d.rest[:n]), d.rest[n:]
	}
	return s
}

// Parse reads the attribute of a file with the real mode actual. If the value is no record, the result has only that
// mode.
func Parse(value []byte, actual uint32) (r Record, ok bool) {
	d := reader{rest: value}
	path := d.text()
	_ = d.text() // the link
	var numbers [fields]uint32
	for i := range numbers {
		n := d.number()
		numbers[i] = uint32(n)
		if n >= math.MaxUint32 && i != fieldSeconds { // chown(2) ignores -1
			d.bad = true
		}
	}
	for len(d.rest) > 0 && !d.bad {
		r.Xattrs = append(r.Xattrs, Xattr{d.text(), d.text()})
	}
	if d.bad || numbers[fieldMode] > 0o7777 {
		return Record{Mode: actual & 0o7777}, false
	}
	r.Owner, r.Mode = Owner{numbers[fieldUID], numbers[fieldGID]}, numbers[fieldMode]
	if t := numbers[fieldType]; t == 'c' || t == 'b' {
		r.Device = byte(t)
		r.Major, r.Minor = numbers[fieldMajor], numbers[fieldMinor]
	} else if path != pathFor(actual) {
		r.Mode = actual & 0o7777
	}
	return r, true
}
