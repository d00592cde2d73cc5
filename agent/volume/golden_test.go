package volume

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

func TestGolden(t *testing.T) {
	goldentest.Check(t, "contact", goldentest.JSON[contact]())
	goldentest.Check(t, "ledger", goldentest.JSON[storedLedger]())
}
