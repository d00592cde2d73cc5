package imagestore

import (
	"encoding/binary"
	"encoding/hex"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// The next version of an image usually differs in its last, small layers. So a root file system also has the list of
// its files as it was after each large layer: a checkpoint. The file up to there is the root file system of those lower
// layers, and the next version begins with that part (recycle.go).

const (
	// minCheckpoint is the size of the smallest layer that gets a checkpoint.
	minCheckpoint  = 4 << 20
	maxCheckpoints = 16
)

// chainID is the name of a list of layers, in binary.
type chainID [32]byte

// chainOf returns the chain in the name of a layer's directory or of a root file system.
func chainOf(path string) (id chainID) {
	name, _, _ := strings.Cut(filepath.Base(path), ".")
	_, _ = hex.Decode(id[:], []byte(name)) // the store has made the name; an image without layers gets zeros
	return id
}

// checkpoint is the blocks with the inodes of some lower layers. End is 0 in an unused entry.
type checkpoint struct {
	Chain      chainID
	Start, End uint32
}

// checkpointTable is at the beginning of a root file system, in the bytes that EROFS leaves to boot loaders.
type checkpointTable struct {
	// Owner is the file's own chain. Files stored by 0.4 may have another file's table, which is wrong for them.
	Owner chainID
	List  [maxCheckpoints]checkpoint
}

// readCheckpoints returns the checkpoints of the root file system that had this path, the lowest first.
func readCheckpoints(f *os.File, root string) []checkpoint {
	var table checkpointTable
	err := binary.Read(io.NewSectionReader(f, 0, superBlockOffset), binary.LittleEndian, &table)
	if err != nil || table.Owner != chainOf(root) {
		return nil
	}
	return slices.DeleteFunc(table.List[:], func(c checkpoint) bool { return c.End == 0 })
}

func (w *erofsWriter) writeCheckpoints(root string) error {
	table := checkpointTable{Owner: chainOf(root)}
	copy(table.List[:], w.checkpoints)
	return binary.Write(io.NewOffsetWriter(w.f, 0), binary.LittleEndian, &table)
}

// inCheckpoint reports whether a checkpoint needs a block, even if a later layer has replaced its file.
func (w *erofsWriter) inCheckpoint(block uint32) bool {
	return len(w.checkpoints) > 0 && block < w.checkpoints[len(w.checkpoints)-1].End
}

// needsCheckpoint reports whether the layer before next has at least minCheckpoint bytes, and is at least as large as
// all following layers together.
func needsCheckpoint(layers []ocispec.Descriptor, next int) bool {
	if next == 0 {
		return false
	}
	var rest int64
	for _, l := range layers[next:] {
		rest += l.Size
	}
	return layers[next-1].Size >= max(minCheckpoint, rest)
}

// addCheckpoint writes the list of the tree's files so far. stem is the path, without a suffix, that names the layers
// applied up to now.
func (t *tree) addCheckpoint(stem string) error {
	chain, w := chainOf(stem), t.out
	known := slices.ContainsFunc(w.checkpoints, func(c checkpoint) bool { return c.Chain == chain })
	if known || len(w.checkpoints) == maxCheckpoints {
		return nil
	}
	if err := w.finish(t.root, t.files); err != nil {
		return err
	}
	end := w.next
	t.files = nil
	t.size = 0
	t.memory = newBudget()
	if err := t.readRoot(); err != nil { // finish has used up the tree
		return err
	}
	w.checkpoints = append(w.checkpoints, checkpoint{Chain: chain, Start: uint32(w.next), End: uint32(end)})
	w.next = end
	return nil
}
