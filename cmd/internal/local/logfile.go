package local

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
)

// logName is the log in a node's data directory.
const logName = "log"

// logFile is the log of a node that runs in the background. When it rotates, it also replaces the file behind the
// process's standard streams, so that the output of a crash is in the current file.
type logFile struct {
	path    string
	maxSize int64
	streams []*os.File // all are open on this file; the first is written to

	mu   sync.Mutex
	size int64
}

// newLogFile takes over the file that the streams are open on. If they are not on a regular file, such as on a
// terminal, it changes nothing.
func newLogFile(most int64, streams ...*os.File) io.Writer {
	info, err := streams[0].Stat()
	if err != nil || !info.Mode().IsRegular() {
		return streams[0]
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", streams[0].Fd()))
	if err != nil {
		return streams[0]
	}
	return &logFile{path: path, maxSize: most, streams: streams, size: info.Size()}
}

// ownLog returns the path of the file behind standard error if that file is the node's log, as it is for a node in the
// background; otherwise "".
func ownLog(dataDir string, background bool) string {
	own, _ := os.Stderr.Stat()
	if named, _ := os.Stat(filepath.Join(dataDir, logName)); background || os.SameFile(own, named) {
		if l, ok := newLogFile(nodelock.MaxLog, os.Stderr).(*logFile); ok {
			return l.path
		}
	}
	return ""
}

// openLog returns the writer for a node's log, and the path of its file. own is the result of ownLog. If it is "", the
// node logs both to stream and to its data directory, so that `node logs` finds something.
func openLog(stream io.Writer, dataDir, own string) (_ io.Writer, path string, done func()) {
	path, done = filepath.Join(dataDir, logName), func() {}
	if own != "" {
		return newLogFile(nodelock.MaxLog, os.Stderr, os.Stdout), own, done
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil { // a full disk must not keep a node from starting
		fmt.Fprintln(stream, "the log is not kept:", err)
		return stream, path, done
	}
	return io.MultiWriter(stream, newLogFile(nodelock.MaxLog, f)), path, func() { _ = f.Close() }
}

// Write implements io.Writer.
func (l *logFile) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size > 0 && l.size+int64(len(b)) > l.maxSize {
		l.size = 0 // even if the rotation fails: with a full disk, trying again for each line would be useless
		if err := l.rotate(); err != nil {
			fmt.Fprintln(l.streams[0], "the log continues in the same file:", err)
		}
	}
	n, err := l.streams[0].Write(b)
	l.size += int64(n)
	return n, err
}

func (l *logFile) rotate() error {
	if err := os.Rename(l.path, l.path+".1"); err != nil {
		return err
	}
	next, err := os.OpenFile(l.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer next.Close()
	for _, stream := range l.streams {
		flags := unix.O_CLOEXEC
		if stream.Fd() <= 2 {
			flags = 0
		}
		if err := unix.Dup3(int(next.Fd()), int(stream.Fd()), flags); err != nil {
			return err
		}
	}
	return nil
}
