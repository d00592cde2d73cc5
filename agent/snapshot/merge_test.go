package snapshot

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
)

func TestMerge(t *testing.T) {
	for seed := range uint64(20) {
		random, want := rand.New(rand.NewPCG(seed, 0)), newModel()
		var passes []io.Reader
		for range 1 + seed%5 {
			var pass bytes.Buffer
			randomPass(t, random, want, NewEncoder(&pass))
			passes = append(passes, &pass)
		}

		got := newModel()
		check(t, Merge(passes, []Volume{{Name: "v"}}, got))
		wantSame(t, got, want)
		if got.ended != 1 {
			t.Errorf("merging %d passes has ended %d, want 1", len(passes), got.ended)
		}
	}
}

func TestMergeRefusesBrokenPass(t *testing.T) {
	var encoded bytes.Buffer
	database(1, 2).send(t, NewEncoder(&encoded))
	whole := encoded.Bytes()

	for name, broken := range map[string][]byte{
		"cut off": whole[:BlockSize],
		"changed": flipNearEnd(bytes.Clone(whole)),
		"empty":   nil,
	} {
		got := newModel()
		err := Merge([]io.Reader{bytes.NewReader(whole), bytes.NewReader(broken)}, []Volume{{Name: "v"}}, got)
		if err == nil || got.ended > 0 {
			t.Errorf("a pass that is %s gave %v and %d ends, want an error and none", name, err, got.ended)
		}
	}
}
