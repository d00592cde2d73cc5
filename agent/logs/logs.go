// Package logs is the pipeline that the nodes, the managers and the commands share, for searches and for Docker's log
// route alike. It stores nothing; nodes do that with agent/logs/logstore. No type here is safe for concurrent use,
// except Writer and Grep.
//
// Start with query.go, which says which lines are wanted, and stream.go, which says how they travel.
package logs

import (
	"io"
	"time"
)

// Kind is what a log is about.
type Kind string

const (
	// Tasks is the output of tasks.
	Tasks Kind = ""
	// Requests are the requests of sites, as their entry nodes have seen them.
	Requests Kind = "requests"
)

// Source says who wrote a line. It is recorded with the log, and outlives the objects that it names.
type Source struct {
	Kind Kind `json:"Kind,omitempty"`
	// Stack is empty for a service outside stacks.
	Stack     string `json:"Stack,omitempty"`
	Service   string `json:"Service,omitempty"`
	ServiceID string `json:"ServiceID,omitempty"`
	// Version divides a service's logs into parts that share its space fairly. For tasks it is their SpecVersion.
	Version uint64 `json:"Version,omitempty"`
	// Deploy is the number in the stack's history, or 0 if no deploy has made this version.
	Deploy int `json:"Deploy,omitempty"`
	// StackID tells the stack from others that have had its name. It is empty for a stack from before 0.6.
	StackID string `json:"StackID,omitempty"`
	Task    string `json:"Task,omitempty"`
	Slot    int    `json:"Slot,omitempty"`
	// Hook is the name of the hook that the task has run.
	Hook string `json:"Hook,omitempty"`
	// Site is set for Requests.
	Site string `json:"Site,omitempty"`
	// Failed is set for the Requests with a status of 500 or more, which a site keeps apart from the rest.
	Failed bool `json:"Failed,omitempty"`
	// Node and NodeID are not recorded: the manager adds them.
	Node   string `json:"Node,omitempty"`
	NodeID string `json:"NodeID,omitempty"`
}

// Stream is the type of a line. Its value is the letter in files and on the wire.
type Stream byte

const (
	// Stdout and Stderr are the streams of a task.
	Stdout Stream = 'o'
	Stderr Stream = 'e' // a terminal has only Stdout
	// Gap is a line of the node's own, in the place where lines of the source are missing.
	Gap Stream = 'g'
	// Warning says that an answer is incomplete. It has neither a time nor a source, and passes every filter.
	Warning Stream = 'w'
)

// MaxText is the length of the longest line, in bytes. Longer ones have to be divided.
const MaxText = 64 << 10

// Line is one line of a log.
type Line struct {
	Time   time.Time
	Stream Stream
	// Partial is set if the text continues in the next line of the same source and stream.
	Partial bool
	// Text contains no newline.
	Text   []byte
	Source *Source
}

// Warn returns a line of the stream Warning.
func Warn(text string) Line { return Line{Stream: Warning, Text: []byte(text)} }

// Letter returns the stream's letter, in upper case for a partial line.
func (l *Line) Letter() byte {
	if l.Partial {
		return byte(l.Stream) - 'a' + 'A'
	}
	return byte(l.Stream)
}

// SetLetter is the reverse of Letter.
func (l *Line) SetLetter(letter byte) {
	l.Partial = letter >= 'A' && letter <= 'Z'
	if l.Partial {
		letter += 'a' - 'A'
	}
	l.Stream = Stream(letter)
}

// Reader returns lines in the order of their times.
type Reader interface {
	// Next returns io.EOF after the last line. A line's Text is valid until the next call.
	Next() (Line, error)
}

// ReaderFunc is a function that is a Reader.
type ReaderFunc func() (Line, error)

// Next implements Reader.
func (f ReaderFunc) Next() (Line, error) { return f() }

// Slice returns a Reader of lines.
func Slice(lines ...Line) Reader {
	return ReaderFunc(func() (Line, error) {
		if len(lines) == 0 {
			return Line{}, io.EOF
		}
		l := lines[0]
		lines = lines[1:]
		return l, nil
	})
}

// Each calls f for the lines of r, and returns the first error of either.
func Each(r Reader, f func(Line) error) error {
	for {
		l, err := r.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = f(l)
		}
		if err != nil {
			return err
		}
	}
}
