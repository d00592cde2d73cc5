package delta

import (
	"encoding/binary"
	"fmt"
	"strconv"
)

// A tar header is a block of its own, with these fields. Its stamp is the modification time and the checksum after it.
const (
	blockSize = 512

	stampStart    = 136
	checksumStart = 148
	stampEnd      = 156
	stampSize     = stampEnd - stampStart

	tarMagic      = "ustar"
	tarMagicStart = 257
)

// rawStamp is the record that is followed by a stamp as it was, because setStamp would write it differently.
const rawStamp = 1

// times holds the stamps that were taken out of a stream's headers, with one record for each block that looks like a
// header. A record is a signed varint: rawStamp, or twice the seconds since the previous time. The files of a checkout
// have nearly the same time, so their records compress to almost nothing.
type times struct {
	records  []byte
	previous int64
}

func isHeader(block []byte) bool {
	return string(block[tarMagicStart:tarMagicStart+len(tarMagic)]) == tarMagic
}

// take moves the stamp of a header to the records. It leaves other blocks alone.
func (t *times) take(block []byte) {
	if !isHeader(block) {
		return
	}

	stamp := block[stampStart:stampEnd]
	original := [stampSize]byte(stamp)
	seconds, _ := strconv.ParseInt(string(block[stampStart:checksumStart-1]), 8, 64) // compared below
	setStamp(block, seconds)
	if original == [stampSize]byte(stamp) {
		t.records = binary.AppendVarint(t.records, 2*(seconds-t.previous))
		t.previous = seconds
	} else {
		t.records = binary.AppendVarint(t.records, rawStamp)
		t.records = append(t.records, original[:]...)
	}
	clear(stamp)
}

// restore reverses take.
func (t *times) restore(block []byte) error {
	if !isHeader(block) {
		return nil
	}

	record, n := binary.Varint(t.records)
	if n <= 0 || (record == rawStamp && len(t.records) < n+stampSize) {
		return fmt.Errorf("%w: a header has no time", ErrInvalid)
	}

	if record == rawStamp {
		n += copy(block[stampStart:stampEnd], t.records[n:])
	} else {
		t.previous += record / 2
		setStamp(block, t.previous)
	}
	t.records = t.records[n:]
	return nil
}

// setStamp writes a header's time and checksum as archive/tar does.
func setStamp(block []byte, seconds int64) {
	putOctal(block[stampStart:checksumStart], seconds)

	copy(block[checksumStart:stampEnd], "        ")
	var sum int64
	for _, b := range block {
		sum += int64(b)
	}
	putOctal(block[checksumStart:stampEnd-1], sum)
}

// putOctal fills a field with the last digits of a number, and a zero byte.
func putOctal(field []byte, n int64) {
	last := len(field) - 1
	field[last] = 0
	for i := last - 1; i >= 0; i-- {
		field[i] = '0' + byte(n&7)
		n >>= 3
	}
}
