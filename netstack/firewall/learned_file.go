package firewall

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
)

// learnedFile stores a task's learned addresses, because tasks outlive the agent. Each line has an address and a name.
// A new pair is appended before the task gets it, so a killed agent loses none, and a known pair costs no write. The
// file is never flushed: a task does not outlive its machine.
//
// The file also carries the addresses through an upgrade. The old agent answers its last queries while the new one
// already runs, so the new one reads what was appended before it refuses anything.
type learnedFile struct {
	path     string // "" stores nothing
	learned  *learned
	isNeeded func(name string, addr netip.Addr) bool
	log      *slog.Logger

	// mu is held during I/O. Only refused packets wait for it.
	mu     sync.Mutex
	seen   fs.FileInfo // the file that was read, or nil
	offset int64       // how much of it
	lines  int         // before offset
	failed bool        // the last write has failed, so the file lacks something
}

// learn adds a name's addresses to the table and to the file.
func (f *learnedFile) learn(name string, addrs []netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	added, trimmed := f.learned.add(name, addrs, maxLearned)
	var text []byte
	for _, a := range added {
		text = f.appendLine(text, name, a)
	}
	outgrown := (trimmed && f.lines > 0) || f.lines > 2*maxLearned
	switch {
	case outgrown, f.failed && len(text) > 0:
		f.replaceLocked()
	case len(text) > 0:
		f.report(f.appendLocked(text))
	}
}

func (f *learnedFile) appendLine(text []byte, name string, addr netip.Addr) []byte {
	if f.path == "" || !f.isNeeded(name, addr) {
		return text
	}
	return fmt.Appendf(text, "%s %s\n", addr, name)
}

func (f *learnedFile) appendLocked(text []byte) error {
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	info, _ := file.Stat() // without it, the file is read again
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	if os.SameFile(info, f.seen) && info.Size() == f.offset+int64(len(text)) {
		f.offset, f.lines = info.Size(), f.lines+bytes.Count(text, []byte("\n"))
	} else {
		f.catchUpLocked()
	}
	return nil
}

// replace writes the whole table.
func (f *learnedFile) replace() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.catchUpLocked()
	f.replaceLocked()
}

func (f *learnedFile) replaceLocked() {
	var text []byte
	for _, a := range f.learned.list() {
		for _, name := range *a.names {
			text = f.appendLine(text, name, a.addr)
		}
	}
	if len(text) == 0 && f.seen == nil {
		return
	}
	next := f.path + ".new"
	err := os.WriteFile(next, text, 0o600)
	var info fs.FileInfo
	if err == nil {
		info, err = os.Stat(next)
	}
	if err == nil {
		err = os.Rename(next, f.path)
	}
	if err == nil {
		f.seen, f.offset, f.lines = info, info.Size(), bytes.Count(text, []byte("\n"))
	}
	f.report(err)
}

// report logs the first of several failures in a row. A missing directory means that the task has ended.
func (f *learnedFile) report(err error) {
	if err != nil && !f.failed && !errors.Is(err, fs.ErrNotExist) {
		f.log.Warn("store the addresses that a task has looked up: after a restart of the node, its egress list "+
			"refuses them until it looks them up again", "err", err)
	}
	f.failed = err != nil
}

// catchUp adds the lines that are new in the file to the table.
func (f *learnedFile) catchUp() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.catchUpLocked()
}

func (f *learnedFile) catchUpLocked() {
	if f.path == "" {
		return
	}
	info, err := os.Stat(f.path)
	if err != nil || (os.SameFile(info, f.seen) && info.Size() == f.offset) {
		return
	}
	text, err := f.readNew()
	if err != nil {
		f.report(err)
	}
	for line := range strings.Lines(text) {
		line, whole := strings.CutSuffix(line, "\n")
		if !whole {
			break
		}
		f.offset += int64(len(line)) + 1
		f.lines++
		first, name, _ := strings.Cut(line, " ")
		if addr, err := netip.ParseAddr(first); err == nil && name != "" {
			f.learned.add(name, []netip.Addr{addr}, maxLearned)
		}
	}
}

// readNew returns the text after offset. It starts at the beginning of a file that was replaced.
func (f *learnedFile) readNew() (string, error) {
	file, err := os.Open(f.path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return "", err
	}
	if !os.SameFile(info, f.seen) || info.Size() < f.offset {
		f.seen, f.offset, f.lines = info, 0, 0
	}
	text, err := io.ReadAll(io.NewSectionReader(file, f.offset, info.Size()-f.offset))
	return string(text), err
}
