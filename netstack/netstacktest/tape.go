package netstacktest

import "encoding/binary"

// A Tape turns a fuzzer's input into decisions, and those into packets that are valid or nearly so. After its end, each
// decision is the first and plainest choice.
type Tape struct {
	rest []byte
}

// NewTape returns a tape that reads input.
func NewTape(input []byte) *Tape { return &Tape{rest: input} }

// Ended reports whether the input is used up.
func (t *Tape) Ended() bool { return len(t.rest) == 0 }

// Bytes returns the next n bytes.
func (t *Tape) Bytes(n int) []byte {
	b := make([]byte, n)
	t.rest = t.rest[copy(b, t.rest):]
	return b
}

// Below returns a number from 0 to n-1. n is at most 65,536.
func (t *Tape) Below(n int) int {
	if n <= 1<<8 {
		return int(t.Bytes(1)[0]) % n
	}
	return int(binary.BigEndian.Uint16(t.Bytes(2))) % n
}

// OneIn returns true in one of n cases.
func (t *Tape) OneIn(n int) bool { return t.Below(n) == n-1 }

// Choose returns one of the choices.
func Choose[T any](t *Tape, choices ...T) T { return choices[t.Below(len(choices))] }
