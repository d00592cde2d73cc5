package shim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// maxLine is where long lines are divided in the log, as Docker does.
	maxLine = 16 << 10
	// clientsTime is how long a container waits for the clients that want its output from the beginning.
	clientsTime = 10 * time.Second
	// readersTime is how long a rotation waits for a reader of the log that would lose lines by it.
	readersTime = time.Second
	// NoLog is the Spec.LogSize of a container whose output is not kept.
	NoLog = 1
)

// Entry is a line of the log, as Docker's json-file driver writes it.
type Entry struct {
	Log    string    `json:"log"`
	Stream string    `json:"stream"`
	Time   time.Time `json:"time"`
}

// entryWithAttrs is what is written. The attributes are the same in each line, so the engine does not read them.
type entryWithAttrs struct {
	Entry
	Attrs map[string]string `json:"attrs,omitempty"`
}

// output takes what a container writes: into the log, and to those that are attached.
type output struct {
	path  string
	size  int64 // limits; zero: none
	files int
	attrs map[string]string

	mu       sync.Mutex
	log      *os.File
	dropped  *os.File // the file that the last rotation has removed, if it was being read
	written  int64
	pending  map[string][]byte // beginnings of lines, by stream
	last     string            // the last line of standard error
	attached map[*client]bool
	// arrivals receives a value for each client that is attached before the container starts.
	arrivals chan struct{}
	closed   bool
}

// client is attached to the output. A stream that it does not want is nil.
type client struct{ stdout, stderr io.WriteCloser }

func openOutput(path string, s Spec) (*output, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	return &output{
		path: path, size: s.LogSize, files: max(s.LogFiles, 1), log: f, written: info.Size(), attrs: s.LogAttrs,
		pending: map[string][]byte{}, attached: map[*client]bool{}, arrivals: make(chan struct{}, s.Clients),
	}, nil
}

// awaitClients returns when the clients that the engine has announced are attached.
func (o *output) awaitClients() {
	late := time.After(clientsTime)
	for range cap(o.arrivals) {
		select {
		case <-o.arrivals:
		case <-late:
			return
		}
	}
}

// write takes output of the container. It waits for slow clients, as Docker does.
func (o *output) write(stream string, data []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c := range o.attached {
		w := c.stdout
		if stream == "stderr" {
			w = c.stderr
		}
		if w == nil {
			continue
		}
		if _, err := w.Write(data); err != nil {
			o.detachLocked(c)
		}
	}
	rest := append(o.pending[stream], data...)
	for len(rest) > 0 {
		end := bytes.IndexByte(rest, '\n') + 1
		if end == 0 && len(rest) < maxLine {
			break
		}
		if end == 0 || end > maxLine {
			end = maxLine
		}
		o.entryLocked(stream, rest[:end])
		rest = rest[end:]
	}
	o.pending[stream] = bytes.Clone(rest)
}

func (o *output) entryLocked(stream string, line []byte) {
	if stream == "stderr" {
		o.last = string(line)
	}
	if o.size == NoLog {
		return
	}
	data, err := json.Marshal(entryWithAttrs{Entry{Log: string(line), Stream: stream, Time: time.Now().UTC()}, o.attrs})
	if err != nil {
		return
	}
	data = append(data, '\n')
	if o.size > 0 && o.written > 0 && o.written+int64(len(data)) > o.size {
		o.rotateLocked()
	}
	n, _ := o.log.Write(data) // a full disk loses output, and not the container
	o.written += int64(n)
}

// LogName returns the name of a log's file: number 0 is written, and number 1 is the one before.
func LogName(path string, n int) string {
	if n == 0 {
		return path
	}
	return fmt.Sprintf("%s.%d", path, n)
}

// rotateLocked begins another log file. It truncates none, so a reader can finish the file that it has open. Readers
// that follow the log hold a shared flock on their files. If one still reads the file that the last rotation removed,
// it may not have opened the file that goes next, so this rotation waits up to readersTime.
func (o *output) rotateLocked() {
	if o.dropped != nil {
		for late := time.Now().Add(readersTime); isRead(o.dropped) && time.Now().Before(late); {
			time.Sleep(time.Millisecond)
		}
		_ = o.dropped.Close()
	}
	oldest := LogName(o.path, o.files-1)
	o.dropped, _ = os.OpenFile(oldest, os.O_WRONLY, 0) // on NFS 4, the lock of isRead needs write access
	if o.dropped != nil && !isRead(o.dropped) {
		_ = o.dropped.Close() // it would keep its space on the disk
		o.dropped = nil
	}
	_ = os.Remove(oldest)
	for n := o.files - 1; n > 0; n-- {
		if err := os.Rename(LogName(o.path, n-1), LogName(o.path, n)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
	f, err := os.OpenFile(o.path, os.O_CREATE|os.O_TRUNC|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return
	}
	_ = o.log.Close()
	o.log, o.written = f, 0
}

// isRead reports whether a reader has a lock on a file of the log.
func isRead(f *os.File) bool {
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

// attach adds a client; it gets what the container writes from now on. After the end there is nothing to attach to.
func (o *output) attach(c *client) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return false
	}
	o.attached[c] = true
	select {
	case o.arrivals <- struct{}{}:
	default:
	}
	return true
}

func (o *output) detachLocked(c *client) {
	delete(o.attached, c)
	for _, w := range []io.WriteCloser{c.stdout, c.stderr} {
		if w != nil {
			_ = w.Close()
		}
	}
}

// lastErrors returns the last line of standard error.
func (o *output) lastErrors() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if rest := o.pending["stderr"]; len(rest) > 0 {
		return strings.TrimSpace(string(rest))
	}
	return strings.TrimSpace(o.last)
}

// close writes what has no line end, and disconnects all clients.
func (o *output) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for stream, rest := range o.pending {
		if len(rest) > 0 {
			o.entryLocked(stream, rest)
		}
	}
	clear(o.pending)
	for c := range o.attached {
		o.detachLocked(c)
	}
	_ = o.log.Close()
	_ = o.dropped.Close()
	o.closed = true
}
