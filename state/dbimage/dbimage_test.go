package dbimage

import (
	"strings"
	"testing"
)

func TestIsServer(t *testing.T) {
	for image, want := range map[string]bool{
		"postgres": true,
		"postgres:17@sha256:" + strings.Repeat("a", 64): true,
		"registry.example:5000/bitnami/mariadb:11":      true,
		"postgres/app:1":    false,
		"postgres-exporter": false,
		"shop:postgres":     false,
		"Not An Image":      false,
	} {
		if got := IsServer(image); got != want {
			t.Errorf("IsServer(%q) = %v", image, got)
		}
	}
}
