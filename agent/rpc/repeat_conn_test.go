package rpc

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// wire is a connection that reads what was written to it.
type wire struct {
	net.Conn
	data bytes.Buffer
}

func (w *wire) Read(p []byte) (int, error)  { return w.data.Read(p) }
func (w *wire) Write(p []byte) (int, error) { return w.data.Write(p) }

// roundTrip checks that the writes arrive, and returns how many bytes each has taken.
func roundTrip(t *testing.T, writes [][]byte) (sizes []int) {
	t.Helper()
	w := new(wire)
	sender := &repeatConn{Conn: w}
	for _, p := range writes {
		before := w.data.Len()
		reused := bytes.Clone(p)
		if n, err := sender.Write(reused); n != len(p) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(p), err)
		}
		clear(reused)
		sizes = append(sizes, w.data.Len()-before)
	}
	if err := iotest.TestReader(&repeatConn{Conn: w}, slices.Concat(writes...)); err != nil {
		t.Fatal(err)
	}
	return sizes
}

func TestRepeatConn(t *testing.T) {
	kept, long := strings.Repeat("k", maxKeptFrame), strings.Repeat("l", firstChunk+1)
	for name, c := range map[string]struct {
		writes []string
		want   []int
	}{
		"repeated":    {[]string{"beat", "beat", "", "beat"}, []int{9, 1, 0, 1}},
		"alternating": {[]string{"a", "b", "a", "b"}, []int{6, 6, 1, 1}},
		"forgotten":   {[]string{"a", "b", "c", "d", "a", "e", "a", "b"}, []int{6, 6, 6, 6, 1, 6, 1, 6}},
		"longest":     {[]string{kept, kept + "k", kept + "k", kept}, []int{517, 518, 518, 1}},
		"long":        {[]string{"a", long, long, "a"}, []int{6, len(long) + 5, len(long) + 5, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			var writes [][]byte
			for _, s := range c.writes {
				writes = append(writes, []byte(s))
			}
			if got := roundTrip(t, writes); !slices.Equal(got, c.want) {
				t.Errorf("the writes took %v bytes, want %v", got, c.want)
			}
		})
	}
}

func TestRepeatConnRefusesUnknownFrames(t *testing.T) {
	for _, input := range []string{"\x00", "\x05", "\x04\x00\x00\x00\x01a\x01", "\x04\x00", "\x04\x00\x00\x00\x02a"} {
		w := new(wire)
		w.data.WriteString(input)
		if _, err := io.ReadAll(&repeatConn{Conn: w}); err == nil {
			t.Errorf("%q was accepted", input)
		}
	}
}

// FuzzRepeatConn reads any input as frames, and sends its lines.
func FuzzRepeatConn(f *testing.F) {
	f.Add([]byte("\x04\x00\x00\x00\x01a\x00\x04\xff\xff\xff\xffb"))
	f.Add([]byte("a\nb\na\nc\nd\ne\nb\na\n"))
	f.Fuzz(func(t *testing.T, input []byte) {
		w := new(wire)
		w.data.Write(input)
		_, _ = io.Copy(io.Discard, &repeatConn{Conn: w}) // an error is fine
		roundTrip(t, slices.Collect(bytes.Lines(input)))
	})
}
