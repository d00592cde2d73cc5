package shimlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/meshswarm/meshswarm/engine/shim"
)

const (
	// logChunk is how much of a log is read at once: more than the longest entry.
	logChunk = 128 << 10
	// logMark is how many bytes at the end of an entry identify it: they contain its time.
	logMark = 40
)

// buffers are reused, because a node regularly reads the log of each task, and usually finds nothing new.
var buffers = sync.Pool{New: func() any { return new([logChunk]byte) }}

// reader reads the files of a log, while the shim writes and rotates them.
type reader struct {
	path   string
	buffer []byte
	// follows is set if files that are begun later are read, too.
	follows bool
	// files are those that are not finished, the oldest first. at is the position in the first one.
	files []*os.File
	at    int64
	// mark holds the bytes just before that position. If they change, the file has been truncated, as users do to
	// free space.
	mark []byte
}

func closeAll(files []*os.File) {
	for _, f := range files {
		_ = f.Close()
	}
}

// openNewer adds the files that have been begun since the last call.
func (r *reader) openNewer() error {
	stat := func(f *os.File) fs.FileInfo { info, _ := f.Stat(); return info }
	for {
		before, _ := os.Stat(r.path)
		var found []*os.File
		// A rotation moves files to higher numbers, and leaves one number free for a moment.
		for n, missing := 0, 0; missing < 2; n++ {
			f, err := os.Open(shim.LogName(r.path, n))
			if errors.Is(err, fs.ErrNotExist) {
				missing++
				continue
			}
			if err != nil {
				closeAll(found)
				return err
			}
			missing = 0
			same := func(other *os.File) bool { return os.SameFile(stat(f), stat(other)) }
			if slices.ContainsFunc(r.files, same) {
				_ = f.Close()
				break
			}
			if len(found) > 0 && same(found[0]) {
				_ = f.Close()
				continue
			}
			if r.follows { // a rotation waits for this lock. Other readers open all their files at once.
				_ = syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
			}
			found = slices.Insert(found, 0, f)
		}
		after, _ := os.Stat(r.path)
		stillMissing := before == nil && after == nil
		if stillMissing || os.SameFile(before, after) {
			r.files = append(r.files, found...)
			return nil
		}
		closeAll(found) // they may be out of order
	}
}

// read calls f for the whole entries of the open files, and reports whether f wants more. The last file stays open.
func (r *reader) read(f func(shim.Entry) bool) (more bool, err error) {
	for len(r.files) > 0 {
		n, err := r.files[0].ReadAt(r.buffer, r.at-int64(len(r.mark)))
		if err != nil && err != io.EOF {
			return false, err
		}
		data, same := bytes.CutPrefix(r.buffer[:n], r.mark)
		end := bytes.LastIndexByte(data, '\n') + 1
		switch {
		case !same:
			r.at, r.mark = 0, nil
			continue
		case end > 0:
			data = data[:end]
		case err == nil: // too long for an entry
		case len(r.files) == 1:
			return true, nil
		default:
			_ = r.files[0].Close()
			r.files = r.files[1:]
			r.at = 0
			r.mark = nil
			continue
		}
		r.at, r.mark = r.at+int64(len(data)), bytes.Clone(data[max(0, len(data)-logMark):])
		for line := range bytes.Lines(data) {
			if l, ok := parseEntry(line); ok && !f(l) {
				return false, nil
			}
		}
	}
	return true, nil
}

// seekTail goes back from the end, until q.tail of the wanted entries follow.
func (r *reader) seekTail(ctx context.Context, q Query) error {
	for i, file := range slices.Backward(r.files) {
		end, err := file.Seek(0, io.SeekEnd)
		if err != nil {
			return err
		}
		for end > 0 {
			start := max(0, end-logChunk)
			n, err := file.ReadAt(r.buffer[:end-start], start)
			if err != nil && err != io.EOF {
				return err
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			data := r.buffer[:bytes.LastIndexByte(r.buffer[:n], '\n')+1]
			for len(data) > 0 {
				if q.tail == 0 {
					closeAll(r.files[:i])
					r.files, r.at = r.files[i:], start+int64(len(data))
					r.mark = bytes.Clone(data[max(0, len(data)-logMark):])
					return nil
				}
				begin := bytes.LastIndexByte(data[:len(data)-1], '\n') + 1
				if begin == 0 && start > 0 { // the next chunk has all of this entry
					break
				}
				if q.counts(data[begin:]) {
					q.tail--
				}
				data = data[:begin]
			}
			if next := start + int64(len(data)); next < end {
				end = next
			} else { // too long for an entry
				end = start
			}
		}
	}
	return nil
}
