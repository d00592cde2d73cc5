package logs

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"
)

// A stream is text with one record on each line. A record begins with a letter and a space:
//
//	s NUMBER JSON             from here on, NUMBER stands for this Source
//	o NUMBER UNIXNANO TEXT    a line; e and g are the other streams, and upper case marks a partial line
//	w TEXT                    a warning
//	. end                     all existing lines have been sent; with Query.Follow, new ones come after it
//	t UNIXNANO                a manager's time: its first record, and then once in each Heartbeat
//	z done                    a manager's last record with Query.Follow, if there can be no more lines
//
// Readers skip records with other letters.
const (
	timeRecord   = 't'
	doneRecord   = 'z'
	sourceRecord = 's'
	endRecord    = '.'
	// maxSources limits the numbers of sources. Then a Writer uses them again.
	maxSources = 1024
	maxRecord  = MaxText + 64
	// flushDelay is how long a line may wait in a Writer's buffer.
	flushDelay = 20 * time.Millisecond
)

// Heartbeat is the interval at which a manager sends its time, so that a client can tell it from a frozen one.
const Heartbeat = 2 * time.Second

// Writer writes a stream. It is safe for concurrent use.
type Writer struct {
	flush func() error

	mu      sync.Mutex // held while writing, because records must not mix
	out     *bufio.Writer
	sources map[*Source]int
	timer   *time.Timer // nil while nothing waits in the buffer
}

// NewWriter returns a Writer. It calls flush, which may be nil, when what it has written to w should be sent.
func NewWriter(w io.Writer, flush func() error) *Writer {
	return &Writer{out: bufio.NewWriterSize(w, 32<<10), flush: flush, sources: map[*Source]int{}}
}

// Write writes a line. Its Source must not change afterwards.
func (w *Writer) Write(l Line) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		w.timer = time.AfterFunc(flushDelay, func() { _ = w.Flush() }) // the next Write gets the error
	}
	if l.Stream == Warning {
		_, err := fmt.Fprintf(w.out, "%c %s\n", Warning, bytes.ReplaceAll(l.Text, []byte("\n"), []byte(" ")))
		return err
	}
	number := w.numberLocked(l.Source)
	head := append(w.out.AvailableBuffer(), l.Letter(), ' ')
	head = append(strconv.AppendInt(head, int64(number), 10), ' ')
	head = append(strconv.AppendInt(head, l.Time.UnixNano(), 10), ' ')
	_, _ = w.out.Write(head) // the buffer keeps its first error
	_, _ = w.out.Write(l.Text)
	return w.out.WriteByte('\n')
}

// numberLocked returns the number of a source, and announces it if it is new.
func (w *Writer) numberLocked(s *Source) int {
	if number, ok := w.sources[s]; ok {
		return number
	}
	if len(w.sources) == maxSources {
		clear(w.sources)
	}
	number := len(w.sources)
	w.sources[s] = number
	text, _ := json.Marshal(s) // strings and numbers
	fmt.Fprintf(w.out, "%c %d %s\n", sourceRecord, number, text)
	return number
}

// WriteExisting writes the lines of r, and then the record that says that there are no more so far.
func (w *Writer) WriteExisting(r Reader) error {
	if err := Each(r, w.Write); err != nil {
		return err
	}
	return w.send(endRecord, "end")
}

// WriteHeartbeat writes the present time.
func (w *Writer) WriteHeartbeat() error {
	return w.send(timeRecord, strconv.FormatInt(time.Now().UnixNano(), 10))
}

// WriteDone writes the record that says that a followed log is over.
func (w *Writer) WriteDone() error { return w.send(doneRecord, "done") }

// send writes a record, and sends it at once.
func (w *Writer) send(letter byte, text string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(w.out, "%c %s\n", letter, text)
	return w.flushLocked()
}

// Flush sends what is buffered. After it, the Writer does not touch its destination until the next Write.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return nil
	}
	return w.flushLocked()
}

func (w *Writer) flushLocked() error {
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
	if err := w.out.Flush(); err != nil || w.flush == nil {
		return err
	}
	return w.flush()
}

var errRecord = errors.New("damaged stream of logs")

// Decoder reads a stream.
type Decoder struct {
	// Complete is called for each new source, and may change it. It may be nil.
	Complete func(*Source)
	// Heartbeat is called with each time that the manager sends. It may be nil.
	Heartbeat func(time.Time)

	in          *bufio.Reader
	sources     map[int]*Source
	ended, done bool
}

// NewDecoder returns a Decoder.
func NewDecoder(r io.Reader) *Decoder {
	return &Decoder{in: bufio.NewReaderSize(r, maxRecord), sources: map[int]*Source{}}
}

// Done reports whether the manager has said that there can be no more lines.
func (d *Decoder) Done() bool { return d.done }

// Next implements Reader. It returns io.EOF after the existing lines, and io.ErrUnexpectedEOF if the stream ends before
// that. With Query.Follow, further calls return the new lines, and io.EOF again at the end of the stream.
func (d *Decoder) Next() (Line, error) {
	for {
		record, err := d.in.ReadSlice('\n')
		if err == io.EOF && (!d.ended || len(record) > 0) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return Line{}, err
		}
		if len(record) < 3 || record[1] != ' ' {
			return Line{}, errRecord
		}
		var l Line
		l.SetLetter(record[0])
		rest := record[2 : len(record)-1]
		switch l.Stream {
		case Stdout, Stderr, Gap:
			return d.line(l, rest)
		case Warning:
			return Line{Stream: Warning, Text: rest}, nil
		case endRecord:
			d.ended = true
			return Line{}, io.EOF
		case doneRecord:
			d.done = true
		case timeRecord:
			if nanos, err := strconv.ParseInt(string(rest), 10, 64); err == nil && d.Heartbeat != nil {
				d.Heartbeat(time.Unix(0, nanos))
			}
		case sourceRecord:
			if err := d.source(rest); err != nil {
				return Line{}, err
			}
		}
	}
}

func (d *Decoder) line(l Line, rest []byte) (Line, error) {
	number, rest, hasNumber := cutNumber(rest)
	nanos, text, hasTime := cutNumber(rest)
	l.Time = time.Unix(0, nanos)
	l.Text = text
	l.Source = d.sources[int(number)]
	if !hasNumber || !hasTime || l.Source == nil {
		return Line{}, errRecord
	}
	return l, nil
}

func (d *Decoder) source(rest []byte) error {
	number, text, ok := cutNumber(rest)
	if !ok || number < 0 || number >= maxSources {
		return errRecord
	}
	s := new(Source)
	if err := json.Unmarshal(text, s); err != nil {
		return errRecord
	}
	if d.Complete != nil {
		d.Complete(s)
	}
	d.sources[int(number)] = s
	return nil
}

func cutNumber(text []byte) (n int64, rest []byte, ok bool) {
	digits, rest, found := bytes.Cut(text, []byte(" "))
	n, err := strconv.ParseInt(string(digits), 10, 64)
	return n, rest, found && err == nil
}
