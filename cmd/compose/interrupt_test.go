package compose

import (
	"context"
	"errors"
	"strings"
	"testing"
)

// A signal only cancels the context, and a large range of ports takes seconds to load.
func TestLoadStopsWhenInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	file := strings.NewReader(`services: {turn: {image: coturn, ports: ["5000-5009:5000-5009/udp"]}}`)
	_, err := Load(ctx, Source{Files: []string{stdin}, Stdin: file, Stack: "shop"})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
