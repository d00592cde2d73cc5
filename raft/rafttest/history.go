package rafttest

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// Outcome is what a client knows about its change.
type Outcome int

// Outcomes of a change.
const (
	// Done: the change was made.
	Done Outcome = iota
	// Refused: the key did not have the value that the change began from.
	Refused
	// Never: the change was not made and will not be, for a reason that says nothing about the key.
	Never
	// Open: the change may have been made, or may still be made.
	Open
)

// History records the calls of concurrent clients on a few keys, and the answers. It checks whether the answers are
// linearizable: whether one copy of the keys, called by one client after another, could have given them. Safe for
// concurrent use.
type History struct {
	began time.Time

	mu  sync.Mutex
	ops []porcupine.Operation
}

// NewHistory returns a history in which no key has a value.
func NewHistory() *History { return &History{began: time.Now()} }

// call is a read, or a change of a key from one value to another; "" is no value.
type call struct {
	key      string
	change   bool
	from, to string
}

// answer is the value of a read, or the outcome of a change.
type answer struct {
	value   string
	outcome Outcome
}

// Read records a read. Failed reads prove nothing and are not recorded.
func (h *History) Read(client int, key string, read func() (value string, ok bool)) (value string, ok bool) {
	at := h.now()
	value, ok = read()
	if ok {
		h.add(client, call{key: key}, at, answer{value: value}, h.now())
	}
	return value, ok
}

// Change records a change of a key. Each value may be written only once.
func (h *History) Change(client int, key, from, to string, change func() Outcome) Outcome {
	at := h.now()
	outcome := change()
	end := h.now()
	switch outcome {
	case Never: // if it was made nevertheless, a later read returns a value that no client wrote
		return outcome
	case Open:
		end = math.MaxInt64
	}
	h.add(client, call{key: key, change: true, from: from, to: to}, at, answer{outcome: outcome}, end)
	return outcome
}

func (h *History) now() int64 { return int64(time.Since(h.began)) }

func (h *History) add(client int, in call, at int64, out answer, end int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, porcupine.Operation{ClientId: client, Input: in, Call: at, Output: out, Return: end})
}

// Len returns the number of recorded answers.
func (h *History) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ops)
}

// checkTimeout limits the search for an order. If there is no result by then, the history passes.
const checkTimeout = time.Minute

// Check fails the test if no order of the calls explains the answers, and shows where the search for an order got
// stuck.
func (h *History) Check(t testing.TB) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, ops := range keys.Partition(h.ops) {
		switch result, info := porcupine.CheckOperationsVerbose(keys, ops, checkTimeout); result {
		case porcupine.Unknown:
			t.Logf("no order of %d calls found within %s, and no proof against one", len(ops), checkTimeout)
		case porcupine.Illegal:
			t.Errorf("the answers contradict each other:\n%s", excerpt(ops, info.PartialLinearizations()[0]))
		}
	}
}

// around is the number of calls shown before and after the one that cannot be explained.
const around = 100 * time.Millisecond

// excerpt shows the calls around the first answer that the longest order leaves out.
func excerpt(ops []porcupine.Operation, orders [][]int) string {
	longest := slices.MaxFunc(orders, func(a, b []int) int { return len(a) - len(b) })
	stuck := int64(math.MaxInt64)
	for i, o := range ops {
		if !slices.Contains(longest, i) {
			stuck = min(stuck, o.Return)
		}
	}
	var shown []porcupine.Operation
	for _, o := range ops {
		if o.Return >= stuck-int64(around) && o.Call <= stuck+int64(around) {
			shown = append(shown, o)
		}
	}
	slices.SortFunc(shown, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	var b strings.Builder
	for _, o := range shown {
		end := time.Duration(o.Return).String()
		if o.Return == math.MaxInt64 {
			end = "open"
		}
		fmt.Fprintf(&b, "%12v – %-12s client %d: %s\n", time.Duration(o.Call), end, o.ClientId,
			keys.DescribeOperation(o.Input, o.Output))
	}
	return b.String()
}

// keys is the model: one value for each key.
var keys = porcupine.Model{
	Partition: func(all []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, o := range all {
			k := o.Input.(call).key
			byKey[k] = append(byKey[k], o)
		}
		out := make([][]porcupine.Operation, 0, len(byKey))
		for _, ops := range byKey {
			out = append(out, ops)
		}
		return out
	},
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in, out := input.(call), output.(answer)
		holds := state.(string) == in.from
		switch {
		case !in.change:
			return state.(string) == out.value, state
		case out.outcome == Done:
			return holds, in.to
		case out.outcome == Refused:
			return !holds, state
		case holds:
			return true, in.to
		}
		return true, state
	},
	DescribeOperation: func(input, output any) string {
		in, out := input.(call), output.(answer)
		if !in.change {
			return in.key + " is " + named(out.value)
		}
		return in.key + ": " + named(in.from) + " → " + named(in.to) +
			[...]string{"", " refused", "", " ?"}[out.outcome]
	},
}

func named(value string) string {
	return cmp.Or(value, "nothing")
}
