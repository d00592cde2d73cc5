package lease

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

func TestGolden(t *testing.T) {
	goldentest.Check(t, "question", goldentest.JSON[Question]())
	goldentest.Check(t, "answer", goldentest.JSON[Answer]())
}
