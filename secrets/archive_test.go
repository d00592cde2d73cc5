package secrets

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"

	"golang.org/x/crypto/argon2"
)

// archiveKey is derived once, because that takes long on purpose.
var archiveKey = sync.OnceValues(func() (ArchiveKey, error) { return NewArchiveKey([]byte("right")) })

func archive(t testing.TB, size int) (file []byte, key ArchiveKey) {
	t.Helper()
	key, err := archiveKey()
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	w, err := NewArchive(&out, key, map[string]string{"Swarm": "s1"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(w, bytes.NewReader(bytes.Repeat([]byte("canary7"), size/7+1)[:size])); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes(), key
}

func readArchive(file, key []byte) (int, error) {
	a, err := OpenArchive(bytes.NewReader(file))
	if err != nil {
		return 0, err
	}
	r, err := a.OpenWith(key)
	if err != nil {
		return 0, err
	}
	got, err := io.ReadAll(r)
	return len(got), err
}

func TestArchive(t *testing.T) {
	for _, size := range []int{0, 1, archiveChunk - 1, archiveChunk, archiveChunk + 1, 3 * archiveChunk} {
		file, key := archive(t, size)
		if n, err := readArchive(file, key.Key); err != nil || n != size {
			t.Errorf("%d bytes: read %d: %v", size, n, err)
		}
		if bytes.Contains(file, []byte("canary")) {
			t.Error("content in clear")
		}
	}
	file, key := archive(t, 3*archiveChunk)
	a, err := OpenArchive(bytes.NewReader(file))
	if err != nil || string(a.About) != `{"Swarm":"s1"}` {
		t.Fatalf("about %s: %v", a.About, err)
	}
	if _, err := a.Open([]byte("right")); err != nil {
		t.Errorf("right passphrase: %v", err)
	}
	a, _ = OpenArchive(bytes.NewReader(file))
	if a != nil {
		if _, err := a.Open([]byte("wrong")); !errors.Is(err, ErrPassphrase) {
			t.Errorf("wrong passphrase: %v", err)
		}
	}
	changed := func(at int) []byte {
		c := bytes.Clone(file)
		c[at]++
		return c
	}
	const frame = 4 + sealOverhead
	top := len(file) - 3*(archiveChunk+frame) - frame - sealOverhead
	for name, c := range map[string]struct {
		file []byte
		want error
	}{
		"empty":            {nil, ErrNoArchive},
		"another file":     {[]byte("PK\x03\x04 and so on and on"), ErrNoArchive},
		"a newer version":  {[]byte("meshswarm backup 2\n{}"), ErrNewerArchive},
		"cut in the head":  {file[:top-70], ErrArchiveCut},
		"cut after it":     {file[:top], ErrArchiveCut},
		"head changed":     {changed(top - 80), ErrArchiveDamaged},
		"one byte short":   {file[:len(file)-1], ErrArchiveCut},
		"a chunk short":    {file[:len(file)-archiveChunk-2*frame], ErrArchiveCut},
		"no chunk":         {file[:top+sealOverhead], ErrArchiveCut},
		"a byte changed":   {changed(top + sealOverhead + 100), ErrArchiveDamaged},
		"something at end": {append(bytes.Clone(file), 1), ErrArchiveDamaged},
		"end is missing":   {file[:len(file)-frame], ErrArchiveCut},
		"end changed":      {changed(len(file) - 1), ErrArchiveDamaged},
		"first chunk twice": {
			slices.Concat(file[:top+sealOverhead+archiveChunk+frame], file[top+sealOverhead:]), ErrArchiveDamaged,
		},
	} {
		if _, err := readArchive(c.file, key.Key); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// archiveParts returns a small archive in its parts: the head, three chunks with the content, and the last chunk.
func archiveParts(t testing.TB, key []byte) (parts [][]byte, size int) {
	t.Helper()
	how := Derivation{Argon2id: argon2.Version, Salt: make([]byte, 16), Time: 1, Memory: 8, Factor: 1}
	var out bytes.Buffer
	done := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, bytes.Clone(out.Next(out.Len())))
	}
	w, err := NewArchive(&out, ArchiveKey{Key: key, How: how}, map[string]string{"Swarm": "s1"})
	done(err)
	for _, chunk := range []string{"one", "two", "three"} {
		done(w.(*archiveWriter).put([]byte(chunk), false))
		size += len(chunk)
	}
	done(w.Close())
	return parts, size
}

// withChecksum returns the file with the third line that fits the first two. Anybody can compute it.
func withChecksum(file []byte) []byte {
	lines := bytes.SplitAfterN(file, []byte("\n"), 4)
	if len(lines) == 4 {
		lines[2] = fmt.Appendf(nil, "%x\n", sha256.Sum256(slices.Concat(lines[:2]...)))
	}
	return slices.Concat(lines...)
}

// FuzzArchive: an archive opens only as it was written. Each process seals with other nonces, so the input is a change
// and not a file: the order of the parts, and the bytes that replace cut bytes at an offset, XORed with them.
//
//test:tags fuzzed
func FuzzArchive(f *testing.F) {
	key := bytes.Repeat([]byte{7}, SealKeySize)
	parts, size := archiveParts(f, key)
	written, inOrder := slices.Concat(parts...), []byte{0, 1, 2, 3, 4}
	for _, order := range [][]byte{
		inOrder, {0}, {0, 4}, {0, 1, 2, 3}, {0, 1, 2, 4}, {0, 2, 1, 3, 4}, {0, 1, 1, 2, 3, 4}, {0, 1, 2, 3, 4, 4},
	} {
		f.Add(order, uint16(0), uint16(0), []byte(nil))
	}
	head := len(parts[0])
	for _, at := range []int{0, bytes.Index(written, []byte("s1")), head - 1, head, len(written) - 1} {
		f.Add(inOrder, uint16(at), uint16(1), []byte{1})
	}
	f.Fuzz(func(t *testing.T, order []byte, at, cut uint16, with []byte) {
		var file []byte
		for _, i := range order {
			file = append(file, parts[int(i)%len(parts)]...)
		}
		from, to := min(int(at), len(file)), min(int(at)+int(cut), len(file))
		with = bytes.Clone(with)
		subtle.XORBytes(with, with, file[from:to])
		file = slices.Replace(file, from, to, with...)
		for _, file := range [][]byte{file, withChecksum(file)} {
			n, err := readArchive(file, key)
			if same := bytes.Equal(file, written); same && (err != nil || n != size) {
				t.Fatalf("read %d of %d bytes: %v", n, size, err)
			} else if !same && err == nil {
				t.Fatalf("a changed archive was accepted:\n%q, written as\n%q", file, written)
			}
		}
	})
}
