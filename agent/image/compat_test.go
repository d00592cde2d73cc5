package image

import (
	"strings"
	"testing"
)

// A program for version 0.1 can still read the digest in a name.
func TestOldNames(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	if got := IDOf("web@" + digest); got != digest {
		t.Errorf("the digest is %q", got)
	}
}
