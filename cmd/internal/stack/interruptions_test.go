package stack

import (
	"strings"
	"testing"
)

func TestInterruptionNote(t *testing.T) {
	for services, want := range map[string]string{"a": "a, because it has", "a b": "a and b, because each has"} {
		if got := interruptionNote(strings.Fields(services), "it has a device"); !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
