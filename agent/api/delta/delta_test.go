package delta_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/agent/api/delta"
	"github.com/meshswarm/meshswarm/agent/api/delta/deltatest"
)

var monday, friday = time.Unix(1_800_000_000, 0), time.Unix(1_800_345_678, 0)

// memory is a store. What it has kept becomes its base once that is verified.
type memory struct{ base, kept [][]byte }

func (m *memory) Len() int                    { return len(m.base) }
func (m *memory) Chunk(i int) ([]byte, error) { return m.base[i], nil }
func (m *memory) Keep(chunk []byte)           { m.kept = append(m.kept, slices.Clone(chunk)) }
func (m *memory) Verified()                   { m.base, m.kept = m.kept, nil }

func (m *memory) encode(t testing.TB, a delta.Archive) []byte {
	t.Helper()
	var index delta.Index
	for _, chunk := range m.base {
		index = append(index, delta.ID(chunk))
	}

	var sent bytes.Buffer
	if err := delta.Encode(&sent, delta.Key{}, a, index); err != nil {
		t.Fatal(err)
	}
	return sent.Bytes()
}

func (m *memory) decode(sent []byte, maxSize int64) ([]byte, error) {
	in := bufio.NewReader(bytes.NewReader(sent))
	if !delta.Begins(in) {
		return nil, errors.New("it is no delta")
	}
	if _, err := delta.ReadHeader(in); err != nil {
		return nil, err
	}

	var archive bytes.Buffer
	err := delta.Decode(&archive, in, m, maxSize)
	return archive.Bytes(), err
}

// send checks that an archive arrives, and returns the size of its delta.
func (m *memory) send(t testing.TB, archive []byte) int {
	t.Helper()
	sent := m.encode(t, deltatest.Archive(archive))
	if got, err := m.decode(sent, delta.MaxSize); err != nil || !bytes.Equal(got, archive) {
		t.Fatalf("an archive of %d bytes arrived with %d, or with other ones: %v", len(archive), len(got), err)
	}
	return len(sent)
}

func TestBytesSent(t *testing.T) {
	noise := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	app, many := deltatest.NewProject(1500, 7200), deltatest.NewProject(20_000, 100)
	media, zeros := deltatest.Project{"video": noise}, deltatest.Project{"sparse": make([]byte, 16<<20)}

	for _, c := range []struct {
		name          string
		before, after []byte
		want          int
	}{
		{"a first upload", nil, app.Tar(monday), 6_000_000},
		{"no change", app.Tar(monday), app.Tar(monday), 500},
		{"a fresh clone", app.Tar(monday), app.Tar(friday), 500},
		{"an edited line", app.Tar(monday), app.Edited().Tar(monday), 25_000},
		{"an edited line in a fresh clone of many files", many.Tar(monday), many.Edited().Tar(friday), 25_000},
		{"an edit in one large file", media.Tar(monday), media.Edited().Tar(friday), 50_000},
		{"an edit among equal chunks", zeros.Tar(monday), zeros.Edited().Tar(friday), 1000},
	} {
		t.Run(c.name, func(t *testing.T) {
			var node memory
			node.send(t, c.before)
			got := node.send(t, c.after)
			t.Logf("%d of %d bytes", got, len(c.after))
			if got > c.want {
				t.Errorf("sent %d bytes for an archive of %d, want at most %d", got, len(c.after), c.want)
			}
		})
	}
}

// Blocks that only look like headers need the longest records, and these are more than the node holds at a time.
func TestManyOddHeaders(t *testing.T) {
	block := []byte(strings.Repeat("x", 257) + "ustar" + strings.Repeat("y", 250))
	var node memory
	for range 2 {
		node.send(t, bytes.Repeat(block, 10_000))
	}
}

func TestPrivateStartIsNotKept(t *testing.T) {
	secret := bytes.Repeat([]byte("sesame"), 10_000)
	data := slices.Concat(secret, deltatest.NewProject(100, 1000).Tar(monday))
	archive := deltatest.Archive(data)
	archive.Private = int64(len(secret))

	var node memory
	if got, err := node.decode(node.encode(t, archive), delta.MaxSize); err != nil || !bytes.Equal(got, data) {
		t.Fatalf("the archive has not arrived: %v", err)
	}
	if kept := slices.Concat(node.base...); len(kept) == 0 || bytes.Contains(kept, []byte("sesame")) {
		t.Errorf("the node keeps %d bytes, want the rest of the archive without the secret", len(kept))
	}
}

func TestBadDeltaLacksTheEnd(t *testing.T) {
	archive := deltatest.NewProject(200, 2000).Tar(monday)
	for _, c := range []struct {
		name    string
		spoil   func(node *memory, sent []byte) []byte
		maxSize int64
		want    error
	}{
		{"another chunk in the base", func(node *memory, sent []byte) []byte {
			node.base[len(node.base)-1][0]++
			return sent
		}, delta.MaxSize, delta.ErrInvalid},
		{"a shorter base", func(node *memory, sent []byte) []byte {
			node.base = node.base[:3]
			return sent
		}, delta.MaxSize, delta.ErrInvalid},
		{"cut short", func(_ *memory, sent []byte) []byte { return sent[:len(sent)-1] }, delta.MaxSize,
			io.ErrUnexpectedEOF},
		{"too large", func(_ *memory, sent []byte) []byte { return sent }, 100_000, delta.ErrInvalid},
	} {
		var node memory
		node.send(t, archive)
		sent := c.spoil(&node, node.encode(t, deltatest.Archive(archive)))

		got, err := node.decode(sent, c.maxSize)
		if most := min(int64(len(archive)-2048), c.maxSize); !errors.Is(err, c.want) || int64(len(got)) > most {
			t.Errorf("%s: got %d bytes and %v, want at most %d and %v", c.name, len(got), err, most, c.want)
		}
	}
}

func FuzzRoundTrip(f *testing.F) {
	project := deltatest.NewProject(3, 100)
	f.Add(project.Tar(monday), project.Edited().Tar(friday))
	f.Add([]byte{}, []byte("no archive"))
	f.Fuzz(func(t *testing.T, before, after []byte) {
		var node memory
		node.send(t, before)
		node.send(t, after)
	})
}

// FuzzDecode compresses its operations, so that they reach the parser.
func FuzzDecode(f *testing.F) {
	f.Add("{}", []byte("\x01\x02ab\x03\x00\x01\x04\x01\x02\x02\x01c\x05\x01x"))
	f.Add(`{"Base":"1"}`, []byte("\x04\x01\x02\x03\x01\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"))
	compressor, _ := zstd.NewWriter(nil, zstd.WithWindowSize(1<<16), zstd.WithEncoderConcurrency(1))
	header := deltatest.NewProject(1, 10).Tar(monday)

	f.Fuzz(func(t *testing.T, line string, operations []byte) {
		const maxSize = 200_000
		node := memory{base: [][]byte{make([]byte, 30_720), header}}
		sent := compressor.EncodeAll(operations, []byte("\x00meshswarm delta 1\n"+line+"\n"))
		if got, err := node.decode(sent, maxSize); len(got) > maxSize || errors.Is(err, io.EOF) {
			t.Errorf("got %d bytes and %v, want at most %d, and no error that looks like the end", len(got), err,
				maxSize)
		}

		if index, err := delta.ParseIndex(operations); err == nil && !bytes.Equal(index.Bytes(), operations) {
			t.Errorf("the index %x is written as %x", operations, index.Bytes())
		}
	})
}
