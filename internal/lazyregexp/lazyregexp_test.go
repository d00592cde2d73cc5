package lazyregexp

import "testing"

func panics(do func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	do()
	return false
}

func TestWhenPatternsAreCompiled(t *testing.T) {
	if !panics(func() { New("(") }) {
		t.Error("in a test, New has accepted an invalid pattern")
	}

	inTest = false
	defer func() { inTest = true }()

	var invalid *Regexp
	if panics(func() { invalid = New("(") }) {
		t.Fatal("in the program, New has compiled the pattern")
	}
	if !panics(func() { invalid.MatchString("") }) {
		t.Error("an invalid pattern has been used")
	}
}
