package secrets

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"golang.org/x/crypto/argon2"
)

// An archive is a file for users to keep: a few readable lines, and content that opens with a passphrase.
//
//	meshswarm backup 1
//	{"Sealed":{…how the key is derived…},"About":{…}}
//	SHA-256 of these two lines, hex
//	an empty text, sealed: it shows whether the passphrase is right, before any content is read
//	the content, in sealed chunks of at most 64 KiB, each after its length (4 bytes). A chunk's associated data are
//	the digest above, its number, and whether it is the last, which is empty
const (
	archiveMagic  = "meshswarm backup 1\n"
	archiveChunk  = 64 << 10
	maxArchiveTop = 64 << 10
	sealOverhead  = 40
)

// Errors of archives.
var (
	ErrNoArchive    = errors.New("this is not a backup of meshswarm")
	ErrNewerArchive = errors.New("this backup is of a newer meshswarm: restore it with the version that made it, " +
		"or a later one")
	ErrArchiveDamaged = errors.New("the backup is damaged")
	ErrArchiveCut     = errors.New("the backup is not complete: its end is missing")
	ErrPassphrase     = errors.New("the passphrase or key does not open this backup")
)

// ArchiveKey seals one archive.
type ArchiveKey struct {
	Key []byte `json:"Key"`
	// How is how Key is derived from the passphrase. It is stored in the archive.
	How Derivation `json:"How"`
}

// Derivation has the parameters of Argon2id (RFC 9106). Memory is in KiB.
type Derivation struct {
	Argon2id int    `json:"Argon2id"` // version
	Salt     []byte `json:"Salt"`
	Time     uint32 `json:"Time"`
	Memory   uint32 `json:"Memory"`
	Factor   uint32 `json:"Factor"` // the number of lanes
}

// The parameters are the second recommendation of RFC 9106, for machines with little memory. The limits are for
// archives that are opened: a file must not make the program spend more.
const (
	kdfTime, kdfMemory, kdfLanes          = 3, 64 << 10, 4
	maxKDFTime, maxKDFMemory, maxKDFLanes = 64, 1 << 20, 64
	minSaltSize                           = 8
)

// NewArchiveKey derives the key of one archive from a passphrase, or from another secret. It takes 64 MiB of memory and
// some tenths of a second.
func NewArchiveKey(passphrase []byte) (ArchiveKey, error) {
	salt := make([]byte, 16)
	if _, err := rand.Read(salt); err != nil {
		return ArchiveKey{}, fmt.Errorf("make a key for the backup: %w", err)
	}
	d := Derivation{Argon2id: argon2.Version, Salt: salt, Time: kdfTime, Memory: kdfMemory, Factor: kdfLanes}
	return ArchiveKey{Key: d.key(passphrase), How: d}, nil
}

func (d Derivation) key(passphrase []byte) []byte {
	return argon2.IDKey(passphrase, d.Salt, d.Time, d.Memory, uint8(d.Factor), SealKeySize)
}

func (d Derivation) check() error {
	within := func(n, limit uint32) bool { return n > 0 && n <= limit }
	costInRange := within(d.Time, maxKDFTime) && within(d.Memory, maxKDFMemory) && within(d.Factor, maxKDFLanes)
	if d.Argon2id != argon2.Version || len(d.Salt) < minSaltSize || !costInRange {
		return fmt.Errorf("%w: the parameters for its key are invalid", ErrArchiveDamaged)
	}
	return nil
}

type archiveTop struct {
	Sealed Derivation      `json:"Sealed"`
	About  json.RawMessage `json:"About"`
}

// NewArchive starts an archive on w. Its readable part is about, as JSON. Close completes the archive, but does not
// close w.
func NewArchive(w io.Writer, key ArchiveKey, about any) (io.WriteCloser, error) {
	text, err := json.Marshal(about)
	if err != nil {
		return nil, fmt.Errorf("begin the backup: %w", err)
	}
	line, err := json.Marshal(archiveTop{key.How, text})
	if err != nil {
		return nil, fmt.Errorf("begin the backup: %w", err)
	}
	top := append([]byte(archiveMagic), append(line, '\n')...)
	sum := sha256.Sum256(top)
	sealer, err := NewSealer(key.Key)
	if err != nil {
		return nil, err
	}
	a := &archiveWriter{w: w, sealer: sealer, sum: sum[:]}
	top = append(append(top, hex.EncodeToString(sum[:])...), '\n')
	if _, err := w.Write(append(top, sealer.Seal(a.sum, nil)...)); err != nil {
		return nil, fmt.Errorf("begin the backup: %w", err)
	}
	return a, nil
}

func archiveAD(sum []byte, n uint64, last bool) []byte {
	ad := binary.BigEndian.AppendUint64(bytes.Clone(sum), n)
	if last {
		return append(ad, 1)
	}
	return append(ad, 0)
}

type archiveWriter struct {
	w      io.Writer
	sealer *Sealer
	sum    []byte
	buf    []byte
	n      uint64
}

func (a *archiveWriter) Write(p []byte) (int, error) {
	a.buf = append(a.buf, p...)
	for len(a.buf) >= archiveChunk {
		if err := a.put(a.buf[:archiveChunk], innerChunk); err != nil {
			return 0, err
		}
		a.buf = append(a.buf[:0], a.buf[archiveChunk:]...)
	}
	return len(p), nil
}

// The arguments of put.
const innerChunk, lastChunk = false, true

func (a *archiveWriter) put(p []byte, last bool) error {
	sealed := a.sealer.Seal(archiveAD(a.sum, a.n, last), p)
	a.n++
	_, err := a.w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(sealed))), sealed...))
	return err
}

// Close writes the last chunk, which is always there and always empty.
func (a *archiveWriter) Close() error {
	if len(a.buf) > 0 {
		if err := a.put(a.buf, innerChunk); err != nil {
			return err
		}
	}
	return a.put(nil, lastChunk)
}

// Archive is an archive that is being read.
type Archive struct {
	// About is the readable part, JSON.
	About json.RawMessage

	in  *bufio.Reader
	how Derivation
	sum []byte
}

// OpenArchive reads the readable part of an archive.
func OpenArchive(r io.Reader) (*Archive, error) {
	in := bufio.NewReaderSize(r, maxArchiveTop)
	magic, err := in.Peek(len(archiveMagic))
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("read the backup: %w", err)
	}
	switch {
	case string(magic) == archiveMagic:
	case bytes.HasPrefix(magic, []byte(archiveMagic[:len(archiveMagic)-2])): // all but the version
		return nil, ErrNewerArchive
	default:
		return nil, ErrNoArchive
	}
	_, _ = in.Discard(len(archiveMagic))
	line, err := readTopLine(in)
	if err != nil {
		return nil, err
	}
	top := append([]byte(archiveMagic), line...)
	sum := sha256.Sum256(top)
	if line, err = readTopLine(in); err != nil {
		return nil, err
	}
	if string(line) != hex.EncodeToString(sum[:])+"\n" {
		return nil, fmt.Errorf("%w: its first lines do not fit their checksum", ErrArchiveDamaged)
	}
	var t archiveTop
	if err := json.Unmarshal(top[len(archiveMagic):], &t); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrArchiveDamaged, err)
	}
	return &Archive{About: t.About, in: in, how: t.Sealed, sum: sum[:]}, t.Sealed.check()
}

func readTopLine(in *bufio.Reader) ([]byte, error) {
	line, err := in.ReadSlice('\n')
	switch {
	case errors.Is(err, io.EOF):
		return nil, ErrArchiveCut
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrArchiveDamaged, err)
	}
	return bytes.Clone(line), nil
}

// Open returns the content. The reader fails with ErrArchiveDamaged or ErrArchiveCut if the content is not what was
// written. It is complete and authentic only if the reader has returned io.EOF.
func (a *Archive) Open(passphrase []byte) (io.Reader, error) {
	return a.OpenWith(a.how.key(passphrase))
}

// OpenWith is like Open, but with the key instead of the passphrase.
func (a *Archive) OpenWith(key []byte) (io.Reader, error) {
	sealer, err := NewSealer(key)
	if err != nil {
		return nil, err
	}
	test := make([]byte, sealOverhead)
	if _, err := io.ReadFull(a.in, test); err != nil {
		return nil, ErrArchiveCut
	}
	if _, err := sealer.Open(a.sum, test); err != nil {
		return nil, ErrPassphrase
	}
	return &archiveReader{in: a.in, sealer: sealer, sum: a.sum, chunk: make([]byte, archiveChunk+sealOverhead)}, nil
}

type archiveReader struct {
	in     *bufio.Reader
	sealer *Sealer
	sum    []byte
	chunk  []byte
	n      uint64
	rest   []byte
	err    error
}

func (a *archiveReader) Read(p []byte) (int, error) {
	for len(a.rest) == 0 {
		if a.err != nil {
			return 0, a.err
		}
		a.rest, a.err = a.next()
	}
	n := copy(p, a.rest)
	a.rest = a.rest[n:]
	return n, nil
}

// next returns the content of the next chunk, and io.EOF after the last one.
func (a *archiveReader) next() ([]byte, error) {
	damaged := fmt.Errorf("%w after %d KiB", ErrArchiveDamaged, a.n*archiveChunk>>10)
	var size [4]byte
	if err := a.full(size[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n < sealOverhead || int(n) > len(a.chunk) {
		return nil, damaged
	}
	if err := a.full(a.chunk[:n]); err != nil {
		return nil, err
	}
	last := n == sealOverhead
	plain, err := a.sealer.Open(archiveAD(a.sum, a.n, last), a.chunk[:n])
	if err != nil {
		return nil, damaged
	}
	a.n++
	if !last {
		return plain, nil
	}
	if _, err := a.in.ReadByte(); !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: there is data after its end", ErrArchiveDamaged)
	}
	return nil, io.EOF
}

func (a *archiveReader) full(p []byte) error {
	_, err := io.ReadFull(a.in, p)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrArchiveCut
	}
	if err != nil {
		return fmt.Errorf("read the backup: %w", err)
	}
	return nil
}
