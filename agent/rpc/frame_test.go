package rpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"runtime"
	"testing"
)

// appendFrame appends a message as a Stream sends it.
func appendFrame(buf, message []byte) []byte {
	return append(binary.BigEndian.AppendUint32(buf, uint32(len(message))), message...)
}

func TestFrames(t *testing.T) {
	buf := appendFrame(appendFrame(nil, []byte("hello")), nil)
	r := bytes.NewReader(buf)
	if m, err := ReadFrame(r, MaxUp); err != nil || string(m) != "hello" {
		t.Errorf("%q, %v", m, err)
	}
	if m, err := ReadFrame(r, MaxUp); err != nil || len(m) != 0 {
		t.Errorf("empty: %q, %v", m, err)
	}
	if _, err := ReadFrame(r, MaxUp); err != io.EOF {
		t.Errorf("end: %v", err)
	}
	if err := (&Stream{maxOut: 4}).SendRaw(make([]byte, 5)); !errors.Is(err, ErrMessageSize) {
		t.Errorf("too large to send: %v", err)
	}
	if _, err := ReadFrame(bytes.NewReader(buf), 4); !errors.Is(err, ErrMessageSize) {
		t.Errorf("too large to receive: %v", err)
	}
	if _, err := ReadFrame(bytes.NewReader(buf[:6]), MaxUp); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("cut short: %v", err)
	}
}

// A length alone does not make the reader allocate memory.
func TestFrameMemory(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range 100 {
		_, _ = ReadFrame(bytes.NewReader([]byte{0, 0xff, 0xff, 0xff}), MaxDown)
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 50<<20 {
		t.Errorf("100 lengths without messages took %d bytes", got)
	}
}

func FuzzReadFrame(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1, '{'})
	f.Add([]byte{0xff, 0xff, 0xff, 0xff})
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 2, '1', '2'})
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		var again []byte
		for {
			m, err := ReadFrame(r, 1<<10)
			if err != nil {
				break
			}
			again = appendFrame(again, m)
		}
		if !bytes.HasPrefix(data, again) {
			t.Fatal("frames do not survive a round trip")
		}
	})
}
