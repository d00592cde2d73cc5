package journal

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
)

// A record is a sealed change in base64, and a full stop. A newline follows when the record has been synced, and
// reaches the disk later. It tells damage, which is an error, from a write that a crash has interrupted, which no
// caller has relied on. Zeros may follow the last record.
const (
	head      = "meshswarm journal 1\n"
	fullStop  = "."
	confirmed = "\n"
)

// linkSize is how much of a record's end the next seal covers. That includes the authentication tag.
const linkSize = 32

// chain seals and opens records. Each seal covers the record before it, so records cannot be reordered, or taken from
// an earlier file.
type chain struct {
	sealer   Sealer
	ad, link []byte
}

func (c chain) nextAD() []byte { return slices.Concat(c.ad, []byte(head), c.link) }

// after returns the chain that continues after a record.
func (c chain) after(record []byte) chain {
	record = bytes.TrimSuffix(record, []byte(fullStop))
	c.link = bytes.Clone(record[max(0, len(record)-linkSize):])
	return c
}

func (c chain) seal(plain []byte) (record []byte) {
	return append(base64.RawStdEncoding.AppendEncode(nil, c.sealer.Seal(c.nextAD(), plain)), fullStop...)
}

func (c chain) open(text []byte) (plain []byte, err error) {
	sealed, err := base64.RawStdEncoding.AppendDecode(nil, text)
	if err != nil {
		return nil, err
	}
	return c.sealer.Open(c.nextAD(), sealed)
}

// read passes the content of each record to use, in order.
func (c chain) read(records []byte, use func(plain []byte) error) error {
	for n := 1; ; n++ {
		text, rest, isConfirmed := bytes.Cut(records, []byte(fullStop+confirmed))
		if !isConfirmed && n == 1 { // it is synced before the file gets its name
			return errors.New("its first record is incomplete")
		}
		if !isConfirmed {
			return c.readLast(text, use)
		}
		plain, err := c.open(text)
		if err == nil {
			err = use(plain)
		}
		if err != nil {
			return fmt.Errorf("record %d: %w", n, err)
		}
		c, records = c.after(text), rest
	}
}

// readLast reads what follows the last confirmed record: padding, a part of a record, or a whole one whose newline was
// lost in a crash.
func (c chain) readLast(tail []byte, use func(plain []byte) error) error {
	text, _, isWhole := bytes.Cut(tail, []byte(fullStop))
	if !isWhole {
		return nil
	}
	plain, err := c.open(text)
	if err != nil {
		return nil // its blocks have not all reached the disk
	}
	return use(plain)
}
