package state

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
)

// A snapshot consists of lines of JSON: a head, one line per object, and a foot with the count and a SHA-256 over all
// previous lines.
const (
	snapshotFormat = "meshswarm state"
	// maxLine limits one object of a snapshot; each once fitted into a batch, or lists its parts.
	maxLine = MaxBatch + 64<<10
)

// ErrDamaged is what Restore returns for a snapshot that it cannot use.
var ErrDamaged = errors.New("snapshot is damaged")

type snapshotHead struct {
	Format string `json:"Format"`
	// Version is the level that a program must support to read it.
	Version int    `json:"Version"`
	Index   uint64 `json:"Index"`
}

// snapshotLine is an object, or the foot if Kind is empty. A deploy with Parts has only its key and header in Object.
type snapshotLine struct {
	Kind   Kind            `json:"Kind,omitempty"`
	Object json.RawMessage `json:"Object,omitempty"`
	Parts  []string        `json:"Parts,omitempty"`
	Count  int             `json:"Count,omitempty"`
	SHA256 string          `json:"SHA256,omitempty"`
}

// Snapshot writes all objects of the view. The same view always gives the same bytes. It needs memory for one object at
// a time.
func (v View) Snapshot(w io.Writer) error {
	sum := sha256.New()
	buf := bufio.NewWriterSize(w, 64<<10)
	out := io.MultiWriter(buf, sum)
	if err := json.NewEncoder(out).Encode(snapshotHead{snapshotFormat, v.Level(), v.index}); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	count := 0
	for _, k := range kinds {
		n, err := v.writeKind(out, k)
		if err != nil {
			return fmt.Errorf("write snapshot: %w", err)
		}
		count += n
	}
	foot := json.NewEncoder(buf)
	if err := foot.Encode(snapshotLine{Count: count, SHA256: hex.EncodeToString(sum.Sum(nil))}); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if err := buf.Flush(); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

// writeKind writes a snapshotLine per object. It writes the text around the object by hand: an encoder would parse
// every object again to check that it is JSON.
func (v View) writeKind(w io.Writer, k Kind) (int, error) {
	var line bytes.Buffer
	n := 0
	for o := range v.at.table(k).each("") {
		line.Reset()
		line.WriteString(`{"Kind":"` + string(k) + `",`)
		if d, isDeploy := o.(*Deploy); isDeploy && len(d.Parts) > 0 {
			ids, _ := json.Marshal(d.Parts) // plain data
			line.WriteString(`"Parts":` + string(ids) + ",")
			o = &Deploy{Stack: d.Stack, Number: d.Number, Meta: d.Meta, Modified: d.Modified}
		}
		line.WriteString(`"Object":`)
		if err := writeObject(&line, packed(o)); err != nil {
			return n, fmt.Errorf("%s %s: %w", k, o.Key(), err)
		}
		line.WriteString("}\n")
		if _, err := w.Write(line.Bytes()); err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// Restore replaces the store's content, and its index, with what Snapshot wrote. With an error (ErrDamaged, or the
// reader's) the store is unchanged. Watches end with ErrLagged.
func (s *Store) Restore(r io.Reader) error {
	c, index, err := readSnapshot(r)
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = c
	s.advance(index)
	s.tail = newLink(0)
	for w := range s.watches {
		s.endWatch(w, ErrLagged)
	}
	return nil
}

func readSnapshot(r io.Reader) (*edition, uint64, error) {
	lines := &lineReader{r: bufio.NewReaderSize(r, 64<<10), sum: sha256.New()}
	var head snapshotHead
	if err := lines.next(&head); err != nil {
		return nil, 0, err
	}
	if head.Format != snapshotFormat || head.Version < 1 {
		return nil, 0, fmt.Errorf("%w: format %q version %d, want %q", ErrDamaged, head.Format, head.Version,
			snapshotFormat)
	}
	if head.Version > Level {
		return nil, 0, Newer(head.Version)
	}
	c := newEdition()
	if err := readObjects(lines, c, head); err != nil {
		return nil, 0, err
	}
	return c, head.Index, nil
}

func readObjects(lines *lineReader, c *edition, head snapshotHead) error {
	for count := 0; ; count++ {
		sum := hex.EncodeToString(lines.sum.Sum(nil))
		var l snapshotLine
		if err := lines.next(&l); err != nil {
			return err
		}
		if l.Kind != "" {
			if err := readObject(c, l, head); err != nil {
				return fmt.Errorf("%w: object %d: %w", ErrDamaged, count, err)
			}
			continue
		}
		if l.SHA256 != sum || l.Count != count {
			return fmt.Errorf("%w: checksum or count does not match after %d objects", ErrDamaged, count)
		}
		return lines.end()
	}
}

func readObject(c *edition, l snapshotLine, head snapshotHead) error {
	o, err := decodeObject(l.Kind, l.Object, head.Version)
	if err != nil {
		return err
	}
	if stub, isDeploy := o.(*Deploy); isDeploy && len(l.Parts) > 0 {
		if o, err = c.join(stub, l.Parts, head.Version); err != nil {
			return err
		}
		d := o.(*Deploy)
		d.Meta, d.Modified, d.Parts = stub.Meta, stub.Modified, l.Parts
	}
	if o.Key() == "" || o.Head().Modified > head.Index {
		return fmt.Errorf("%w: %s %q changed at %d, snapshot at %d", ErrInvalid, l.Kind, o.Key(), o.Head().Modified,
			head.Index)
	}
	t, err := c.change(l.Kind)
	if err != nil {
		return err
	}
	if old, _ := t.get(o.Key()); old != nil {
		return fmt.Errorf("%s %s twice: %w", l.Kind, o.Key(), ErrExists)
	}
	t.insert(o)
	return c.takeClaims(o)
}

// lineReader reads lines of bounded length and hashes them.
type lineReader struct {
	r   *bufio.Reader
	sum hash.Hash
}

func (l *lineReader) next(into any) error {
	var line []byte
	for {
		part, err := l.r.ReadSlice('\n')
		if len(line)+len(part) > maxLine {
			return fmt.Errorf("%w: a line of more than %d bytes", ErrDamaged, maxLine)
		}
		line = append(line, part...)
		if err == nil {
			break
		}
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("%w: it ends early", ErrDamaged)
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return fmt.Errorf("read: %w", err)
		}
	}
	l.sum.Write(line)
	if err := json.Unmarshal(bytes.TrimSuffix(line, []byte("\n")), into); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return nil
}

func (l *lineReader) end() error {
	switch _, err := l.r.ReadByte(); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return fmt.Errorf("read: %w", err)
	}
	return fmt.Errorf("%w: data after its end", ErrDamaged)
}
