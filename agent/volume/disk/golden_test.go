package disk

import (
	"testing"

	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/agent/volume/pause"
	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The next version clears up after this one, and takes its moves.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "mark", goldentest.JSON[mark]())
	goldentest.Check(t, ownersFile, goldentest.JSON[map[string]copier.Owner]())
	goldentest.Check(t, planFile, goldentest.JSON[pause.Plan]())
	goldentest.Check(t, "move-volumes", goldentest.JSON[[]Volume]())
	goldentest.Check(t, "move-answer", goldentest.JSON[answer]())
}
