package snapshot

import (
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// Hash is the SHA-256 of a block.
type Hash [sha256.Size]byte

// MarshalText returns the hash in hexadecimal.
func (h Hash) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, h[:]), nil }

// UnmarshalText reads what MarshalText returns.
func (h *Hash) UnmarshalText(text []byte) error {
	if len(text) != 2*len(h) {
		return damaged("a hash has the wrong length")
	}
	_, err := hex.Decode(h[:], text)
	return err
}

const (
	// maxFrame bounds a compressed block, and maxDocument a header or the table of a pack.
	maxFrame    = BlockSize + 1024
	maxDocument = 1 << 20
	// batchSize is the number of blocks that are read from a node together.
	batchSize = 64
)

// Both functions fail only for invalid options.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2),
			zstd.WithWindowSize(BlockSize), zstd.WithZeroFrames(true))
		return e
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxDocument), zstd.WithDecoderConcurrency(4))
		return d
	})
)

// block is a block as it is stored, and its data if the reader has asked for that.
type block struct{ data, frame []byte }

// opener turns a compressed frame into a block, which keeps the frame. The openers do less and less work:
// openBlock, checkBlock, keepAuthentic and passBlock.
type opener func(h Hash, frame []byte) (block, error)

// openBlock decompresses and verifies a block.
func openBlock(h Hash, frame []byte) (block, error) { return decompress(h, frame, nil) }

var scratchBlocks = sync.Pool{New: func() any { return new([maxFrame]byte) }}

// checkBlock verifies a block, and drops its data.
func checkBlock(h Hash, frame []byte) (block, error) {
	scratch := scratchBlocks.Get().(*[maxFrame]byte)
	defer scratchBlocks.Put(scratch)
	b, err := decompress(h, frame, scratch[:0])
	return block{frame: b.frame}, err
}

// keepAuthentic refuses only a frame that could not be decrypted. Another opener verifies the block later.
func keepAuthentic(h Hash, frame []byte) (block, error) {
	if len(frame) == 0 {
		return block{}, damaged("block %x is not authentic", h[:8])
	}
	return block{frame: frame}, nil
}

// passBlock neither decompresses nor verifies a block. It is for blocks that go to a node which verifies them.
func passBlock(_ Hash, frame []byte) (block, error) { return block{frame: frame}, nil }

func decompress(h Hash, frame, dst []byte) (block, error) {
	data, err := decompressor().DecodeAll(frame, dst)
	hasValidSize := len(data) > 0 && len(data) <= BlockSize
	if err != nil || !hasValidSize || sha256.Sum256(data) != h {
		return block{}, damaged("block %x does not match its hash", h[:8])
	}
	return block{data, frame}, nil
}

// sealer encrypts what goes off-site. Its zero value leaves everything as it is.
type sealer struct{ aead cipher.AEAD }

// blocksOf returns the name under which the blocks of a pack are sealed. It differs from the name for the pack's table,
// so that a block, whose content users choose, can never pass for a table.
func blocksOf(pack string) string { return pack + " block" }

// additionalData returns the authenticated data for an object: its name, without the epoch if it has one, so that the
// next epoch can take a pack over.
func additionalData(name string) []byte {
	parts := strings.SplitN(name, "/", 4)
	if len(parts) == 4 {
		parts = slices.Delete(parts, 2, 3)
	}
	return []byte(strings.Join(parts, "/"))
}

// seal appends the stored form of frame to dst, bound to the name of the object that will contain it.
func (s sealer) seal(dst, frame []byte, name string) []byte {
	if s.aead == nil {
		return append(dst, frame...)
	}
	nonce := make([]byte, s.aead.NonceSize())
	rand.Read(nonce)
	return s.aead.Seal(append(dst, nonce...), nonce, frame, additionalData(name))
}

// open reverses seal. It returns a new slice, which is empty if stored is not authentic.
func (s sealer) open(stored []byte, name string) []byte {
	if s.aead == nil {
		return append([]byte(nil), stored...)
	}
	n := s.aead.NonceSize()
	if len(stored) < n {
		return nil
	}
	frame, _ := s.aead.Open(nil, stored[:n], stored[n:], additionalData(name))
	return frame
}

func (s sealer) sealDocument(dst, document []byte, name string) []byte {
	return s.seal(dst, compressor().EncodeAll(document, nil), name)
}

func (s sealer) openDocument(stored []byte, name string) ([]byte, error) {
	document, err := decompressor().DecodeAll(s.open(stored, name), nil)
	if err != nil || len(document) == 0 {
		return nil, damaged("%s cannot be read", name)
	}
	return document, nil
}

func randomName(bytes int) string {
	b := make([]byte, bytes)
	rand.Read(b)
	return hex.EncodeToString(b)
}
