package command

import (
	"strings"
	"testing"
)

func TestReadToken(t *testing.T) {
	for _, content := range []string{"ab\n", "\ufeffab\r\n", "\xff\xfea\x00b\x00\r\x00\n\x00"} {
		if got, err := ReadToken("", "-", strings.NewReader(content)); got != "ab" || err != nil {
			t.Errorf(`ReadToken of %q = %q, %v; want "ab"`, content, got, err)
		}
	}
}
