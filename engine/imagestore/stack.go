package imagestore

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// stack unpacks the layers of an image into directories, the lowest first.
//
// A layer's directory holds the difference between the tree before and after that layer. So symbolic links are followed
// and whiteouts are applied in the tree, in memory, and no path from an archive is used on the disk.
type stack struct {
	s      *Store
	tree   *tree
	layers []string // the directories so far
}

// newStack returns a stack for an image. It continues the stack of a build's last step if that holds the image's lower
// layers, and is empty otherwise.
func (s *Store) newStack(e *entry) *stack {
	b := s.building.Swap(nil)
	if b != nil && len(b.layers) < len(e.stems) &&
		slices.EqualFunc(b.layers, e.stems[:len(b.layers)], func(dir, stem string) bool { return dir == s.own(stem) }) {
		return b
	}
	return &stack{s: s, tree: newTree(nil)}
}

// clone returns a stack that finish does not change.
func (b *stack) clone() *stack {
	return &stack{s: b.s, tree: b.tree.clone(), layers: b.layers}
}

// step makes one file or directory in a layer's directory.
type step struct {
	Path string
	// Mode is that of stat. A character device is a whiteout.
	Mode, UID, GID uint32
	Time           time.Time
	// From is the target of a symbolic link, or the content of a regular file: in the layer's dataDir, or with Link
	// another name of the file, as a path in the store.
	From         string
	Link         bool
	Capabilities string

	inode *inode // nil for a whiteout
}

// replay applies a layer that is already unpacked in dir to the tree. It reads only the layer's headers.
func (b *stack) replay(ctx context.Context, dir string) error {
	next := uint32(0)
	b.tree.data = func(*tar.Header, io.Reader) (uint32, error) {
		next++
		return next - 1, nil
	}
	open := func(string) (io.ReadCloser, error) { return unread{}, nil }
	return joined(dir, open, func(r io.Reader) error { return b.tree.apply(ctx, contextReader{ctx, r}) })
}

// write makes the directory of the layer that change adds to the tree.
func (b *stack) write(dir string, change func(*splitter) error) error {
	if err := os.Mkdir(filepath.Join(dir, dataDir), 0o700); err != nil {
		return err
	}
	before := b.tree.root.snapshot()
	l := &splitter{dir: dir, out: newEROFS(nil, b.s.room)}
	b.tree.data = l.data
	if err := writeCompressed(filepath.Join(dir, headersFile), func(w io.Writer) error {
		l.headers = &roomy{w: w, s: b.s}
		return change(l)
	}); err != nil {
		return err
	}
	d := &difference{stack: b, layer: l, memory: newBudget(), lower: map[int][]piece{}}
	if err := d.add(treeFiles, before, b.tree.root); err != nil {
		return err
	}
	var steps bytes.Buffer
	err := gob.NewEncoder(&steps).Encode(d.steps)
	if err := errors.Join(err, b.s.room(d.dirs*blockSize), l.writePieces(), d.writeList()); err != nil {
		return err
	}
	if err := b.noteOutside(dir, d.steps); err != nil {
		return err
	}
	return asOwners(b.s.sharing.IDs, &steps, nil, arrangeName, dir)
}

// finish makes the top layer.
func (b *stack) finish(dir string) error {
	b.tree.layer++
	var lower strings.Builder
	for _, l := range slices.Backward(b.layers) {
		fmt.Fprintln(&lower, filepath.Base(l))
	}
	if err := os.WriteFile(filepath.Join(dir, lowerFile), []byte(lower.String()), 0o600); err != nil {
		return err
	}
	return b.write(dir, func(*splitter) error { return b.tree.addMountPoints() })
}

// snapshot returns a copy that later layers do not change. Only directories are copied, because layers replace other
// inodes instead of changing them.
func (i *inode) snapshot() *inode {
	if !i.isDir() {
		return i
	}
	c := *i
	c.children = make(map[string]child, len(i.children))
	for name, in := range i.children {
		c.children[name] = child{inode: in.snapshot()}
	}
	return &c
}

// difference collects the steps for a layer's directory.
type difference struct {
	*stack
	layer  *splitter
	steps  []step
	dirs   int64
	memory budget
	lower  map[int][]piece // of the layers that hard links lead to
}

// add adds the steps by which a path changes from old to now. Either may be nil.
func (d *difference) add(name string, old, now *inode) error {
	isDevice := now != nil && (now.kind() == unix.S_IFCHR || now.kind() == unix.S_IFBLK)
	if isDevice && old != now {
		now = nil // containers have their own devices
	}
	if old == now {
		return nil
	}
	if len(name) > maxTarget {
		return fmt.Errorf("the path %.200q has more than %d bytes", strings.TrimPrefix(name, treeFiles), maxTarget)
	}
	s := step{Path: name, Mode: unix.S_IFCHR}
	if now != nil {
		s = step{
			Path: name, Mode: uint32(now.mode), UID: now.uid, GID: now.gid, From: now.target,
			Time: time.Unix(int64(now.mtime), int64(now.nsec)), Capabilities: d.tree.capabilities[now], inode: now,
		}
	}
	switch s.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		return d.addDir(s, old, now)
	case unix.S_IFREG:
		if err := d.find(&s, now); err != nil {
			return err
		}
	}
	d.steps = append(d.steps, s)
	return d.memory.spend(len(s.Path) + len(s.From))
}

// addDir adds a directory if it, or something in it, has changed. What is gone gets a whiteout, so that no directory
// has to be opaque: that takes extended attributes.
func (d *difference) addDir(s step, old, now *inode) error {
	isNew := old == nil || !old.isDir() || s.Path == treeFiles
	old = cmp.Or(old, &inode{})
	d.steps = append(d.steps, s)
	count := len(d.steps)
	names := slices.AppendSeq(slices.Collect(maps.Keys(old.children)), maps.Keys(now.children))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if err := d.add(path.Join(s.Path, name), old.children[name].inode, now.children[name].inode); err != nil {
			return err
		}
	}
	sameContent := len(d.steps) == count
	sameOwner := old.uid == now.uid && old.gid == now.gid
	sameMetadata := sameOwner && old.mode == now.mode && old.mtime == now.mtime
	if !isNew && sameContent && sameMetadata {
		d.steps = d.steps[:count-1]
		return nil
	}
	d.dirs++
	return d.memory.spend(len(s.Path))
}

// writeList writes listFile.
func (d *difference) writeList() error {
	dirs := map[string]*inode{".": {children: map[string]child{}}}
	for _, s := range d.steps {
		i := s.inode
		switch {
		case i == nil:
			i = &inode{mode: unix.S_IFCHR}
		case i.isDir():
			i = &inode{mode: i.mode, uid: i.uid, gid: i.gid, mtime: i.mtime, nsec: i.nsec, children: map[string]child{}}
			dirs[s.Path] = i
		case i.kind() == unix.S_IFLNK:
			i.block = 0 // with a hard link, it may be in a lower layer's list, too
		}
		i.place = -1
		dirs[path.Dir(s.Path)].children[path.Base(s.Path)] = child{inode: i}
	}
	f, err := os.Create(filepath.Join(d.layer.dir, listFile))
	if err != nil {
		return err
	}
	return errors.Join(newEROFS(f, d.s.room).finish(dirs[treeFiles], nil), f.Close())
}

// find sets where the content of a regular file is.
func (d *difference) find(s *step, i *inode) (err error) {
	dir, pieces := d.layer.dir, d.layer.pieces
	if below := int(i.layer) - 1; below < len(d.layers) {
		dir, pieces = d.layers[below], d.lower[below]
		if pieces == nil {
			if pieces, err = readPieces(dir); err != nil {
				return err
			}
			d.lower[below] = pieces
		}
	}
	if int(i.block) >= len(pieces) {
		return fmt.Errorf("the list of files in %s is damaged", dir)
	}
	p := &pieces[i.block]
	if dir == d.layer.dir && path.Dir(p.path) == dataDir { // its first name
		s.From, p.path = p.path, s.Path
		return nil
	}
	s.Link = true
	s.From, err = filepath.Rel(d.s.dir, filepath.Join(dir, p.path))
	return err
}
