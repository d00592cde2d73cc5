package imagestore

import (
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The next version reads the index of the images that this one has stored.
func TestGolden(t *testing.T) {
	goldentest.Check(t, indexFile, goldentest.JSON[map[digest.Digest]record]())
}
