package main

import "testing"

// TestVersion: two builds between releases have different versions.
func TestVersion(t *testing.T) {
	for _, c := range [][3]string{
		{"0.2.0-dev", "(devel)", "0.2.0-dev"},
		{"0.2.0-dev", "v0.1.1-0.20260102030405-0123456789ab", "0.2.0-dev+0123456"},
		{"0.2.0-dev", "v0.0.0-20260102030405-0123456789ab+dirty", "0.2.0-dev+0123456.dirty"},
		{"0.2.0", "v0.0.0-20260102030405-0123456789ab", "0.2.0"},
	} {
		if got := withCommit(c[0], c[1]); got != c[2] {
			t.Errorf("%q: %q", c, got)
		}
	}
}
