package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseTargets(t *testing.T) {
	for _, c := range []struct{ name, archs, laptops, want string }{
		{"one platform", "amd64", "", "[{linux amd64}]"},
		{"a Mac and Arm machines", "arm64", "darwin/arm64", "[{linux arm64} {darwin arm64}]"},
		{"the name that uname prints", "amd64 aarch64", "", "ARCHS has aarch64: use"},
		{"a laptop without an architecture", "amd64", "darwin", "LAPTOPS has darwin: use"},
	} {
		t.Run(c.name, func(t *testing.T) {
			targets, err := parseTargets(strings.Fields(c.archs), strings.Fields(c.laptops))
			got := fmt.Sprint(targets)
			if err != nil {
				got = err.Error()
			}
			if !strings.HasPrefix(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
