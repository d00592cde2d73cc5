package raft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
)

// bbolt does not verify its pages: if a damaged one has too low a count, or a page in use is listed as free, the newest
// entries would be lost unnoticed, now or after the next write. So all redundant information is compared, except in the
// values, which are sealed.

// Page flags and other constants of the format (bbolt, page.go, bucket.go).
const (
	pageBranch, pageLeaf, pageFree = 0x01, 0x02, 0x10
	elementSize                    = 16
	bucketHead                     = 16 // root page, sequence
	bucketFlag                     = 0x01
	maxDepth                       = 32
	noFreelist                     = math.MaxUint64
)

// pageWalk reads all pages in use, and fails at the first that is damaged.
type pageWalk struct {
	file io.ReaderAt
	size int64
	end  uint64 // pages from here on were never used
	seen map[uint64]bool
}

// checkTree reads the pages of a file whose headers are valid; head begins with both.
func checkTree(file io.ReaderAt, head []byte, size int) error {
	order := binary.NativeEndian
	m := head[pageHead:]
	if next := head[size+pageHead:]; order.Uint64(next[48:]) > order.Uint64(m[48:]) {
		m = next
	}
	root := order.Uint64(m[16:])
	free := order.Uint64(m[32:])
	txid := order.Uint64(m[48:])
	isNew := txid < 2
	w := &pageWalk{file: file, size: int64(size), end: order.Uint64(m[40:]), seen: map[uint64]bool{0: true, 1: true}}
	buckets := 0
	checkBucket := func(name, value []byte, flags uint32) error {
		if flags != bucketFlag || len(value) < bucketHead || !slices.Contains([]string{"conf", "logs"}, string(name)) {
			return fmt.Errorf("%q does not belong there", name)
		}
		buckets++
		if child := order.Uint64(value); child != 0 {
			return w.tree(child, 0, neverEmpty, nil)
		}
		rest, err := w.node(value[bucketHead:], 0, nil)
		if err == nil && rest != 0 {
			err = errors.New("a bucket contains more than its header says")
		}
		return err
	}
	if err := w.tree(root, 0, isNew, checkBucket); err != nil {
		return err
	}
	if buckets != 2 && !isNew {
		return errors.New("a bucket is missing")
	}
	if free == noFreelist {
		return nil
	}
	return w.free(free)
}

// page reads a page with its overflow pages. Each may be in use only once.
func (w *pageWalk) page(id uint64) ([]byte, error) {
	b := make([]byte, w.size)
	if id >= w.end {
		return nil, fmt.Errorf("there is no page %d", id)
	}
	if _, err := w.file.ReadAt(b, int64(id)*w.size); err != nil {
		return nil, fmt.Errorf("read page %d: %w", id, err)
	}
	more := uint64(binary.NativeEndian.Uint32(b[12:]))
	if binary.NativeEndian.Uint64(b) != id || more >= w.end-id {
		return nil, fmt.Errorf("page %d has the number of another page", id)
	}
	for i := id; i <= id+more; i++ {
		if w.seen[i] {
			return nil, fmt.Errorf("page %d is in use twice", i)
		}
		w.seen[i] = true
	}
	if more > 0 {
		b = append(b, make([]byte, int64(more)*w.size)...)
		if _, err := w.file.ReadAt(b[w.size:], int64(id+1)*w.size); err != nil {
			return nil, fmt.Errorf("read page %d: %w", id, err)
		}
	}
	return b, nil
}

// visit is called for each element of a leaf.
type visit func(key, value []byte, flags uint32) error

// neverEmpty is the argument of tree for all pages but the root.
const neverEmpty = false

// tree reads a page and those below it. Only a new file has an empty page: an empty bucket has none.
func (w *pageWalk) tree(id uint64, depth int, mayBeEmpty bool, leaf visit) error {
	b, err := w.page(id)
	if err != nil {
		return err
	}
	if binary.NativeEndian.Uint16(b[10:]) == 0 && !mayBeEmpty {
		return fmt.Errorf("page %d is empty", id)
	}
	if _, err = w.node(b, depth, leaf); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

// node checks the elements of a page and returns how many bytes follow them. The keys and values come after the
// elements, in the same order and without gaps.
func (w *pageWalk) node(b []byte, depth int, leaf visit) (rest int, err error) {
	order := binary.NativeEndian
	if len(b) < pageHead {
		return 0, io.ErrUnexpectedEOF
	}
	kind, count := order.Uint16(b[8:]), int(order.Uint16(b[10:]))
	at := pageHead + count*elementSize
	isTreePage := kind == pageLeaf || kind == pageBranch
	if !isTreePage || at > len(b) || depth > maxDepth {
		return 0, errors.New("it is not part of the tree")
	}
	var last []byte
	for i := range count {
		e := b[pageHead+i*elementSize:]
		var flags, pos, keySize, valueSize uint32
		if kind == pageLeaf {
			flags = order.Uint32(e)
			pos = order.Uint32(e[4:])
			keySize = order.Uint32(e[8:])
			valueSize = order.Uint32(e[12:])
		} else {
			pos = order.Uint32(e)
			keySize = order.Uint32(e[4:])
		}
		if int64(pos) != int64(at-pageHead-i*elementSize) || int64(keySize)+int64(valueSize) > int64(len(b)-at) {
			return 0, fmt.Errorf("element %d is at the wrong offset", i)
		}
		name := b[at : at+int(keySize)]
		if i > 0 && bytes.Compare(last, name) >= 0 {
			return 0, fmt.Errorf("element %d is not in order", i)
		}
		last = name
		at += int(keySize) + int(valueSize)
		switch {
		case kind == pageBranch:
			err = w.tree(order.Uint64(e[8:]), depth+1, neverEmpty, leaf)
		case leaf != nil:
			err = leaf(name, b[at-int(valueSize):at], flags)
		case flags != 0:
			err = fmt.Errorf("element %d is of another kind", i)
		}
		if err != nil {
			return 0, err
		}
	}
	return len(b) - at, nil
}

// free checks that no page on the free list is in use.
func (w *pageWalk) free(id uint64) error {
	b, err := w.page(id)
	if err != nil {
		return err
	}
	order := binary.NativeEndian
	kind, count := order.Uint16(b[8:]), uint64(order.Uint16(b[10:]))
	at := pageHead
	if count == math.MaxUint16 { // the real count is the first element
		count = order.Uint64(b[at:])
		at += 8
	}
	if kind != pageFree || count > uint64(len(b)-at)/8 {
		return errors.New("its list of free pages is damaged")
	}
	for i := range count {
		if p := order.Uint64(b[at+int(i)*8:]); p >= w.end || w.seen[p] {
			return fmt.Errorf("page %d is in use, but listed as free", p)
		}
	}
	return nil
}
