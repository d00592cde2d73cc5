package conformance

import (
	"errors"
	"io"
	"os"
	"syscall"
)

// An outcome is what a program observes in a case. The manual shows these texts.
type outcome string

const (
	works   outcome = "works"
	reset   outcome = "reset"
	refused outcome = "refused"
	timeout outcome = "timeout"
	fails   outcome = "the connection fails"
	silence outcome = "no error"

	waits   outcome = "waits"
	returns outcome = "returns"

	secondWrite outcome = "the second write fails"
	laterWrite  outcome = "a later write fails"

	signalled outcome = "signaled"
	inline    outcome = "arrives as ordinary data"

	arrives  outcome = "arrives"
	lost     outcome = "lost"
	someLost outcome = "some are lost"

	allServed outcome = "all are served"
	someReset outcome = "some are reset"

	kept         outcome = "kept"
	cleared      outcome = "cleared"
	otherPort    outcome = "another port"
	otherAddress outcome = "another address"
	standIn      outcome = "a stand-in"

	continues outcome = "continues"
	lateReset outcome = "reset at the receiver's next write"

	wrongSocket   outcome = "data for the wrong socket"
	damaged       outcome = "damaged data"
	looksComplete outcome = "a cut transfer looks complete"
	deadPeerLives outcome = "keepalives do not find the dead peer"
	neighbor      outcome = "an outside client looks like a neighbor"
)

// forbidden are the outcomes that no reason excuses.
var forbidden = []outcome{wrongSocket, damaged, looksComplete, deadPeerLives, neighbor}

// endOf classifies how reading has ended on a connection that was cut. A nil error stands for a clean end, as it does
// for io.ReadAll.
func endOf(err error) outcome {
	switch {
	case err == nil, errors.Is(err, io.EOF):
		return looksComplete
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return reset
	case errors.Is(err, syscall.ECONNREFUSED):
		return refused
	case errors.Is(err, syscall.ETIMEDOUT):
		return timeout
	case errors.Is(err, os.ErrDeadlineExceeded):
		return silence
	}
	return outcome(err.Error())
}
