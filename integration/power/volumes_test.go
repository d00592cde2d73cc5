package power

import (
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestFilesInVolumesSurvive cuts the power right after each command that puts files into a volume.
func TestFilesInVolumesSurvive(t *testing.T) {
	skiptest.NotInCI(t)
	skiptest.Long(t)
	lab.ExpectProblem(t, health.CodeVolumeCopy) // its service is bound to one node
	s := newSwarm(t)
	for _, step := range steps[:4] { // up to the deploy
		if err := step.do(t.Context(), s); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
	}
	s.Laptop.Must(t, "echo invoice >file; tar -cf file.tar file")
	for _, c := range []struct{ volume, command string }{
		{"books_data1", "meshswarm cp file books_ledger1:/data/"},
		{"imported", "meshswarm volume import -i file.tar imported"},
		{"restored", `meshswarm service update --detach --label-add meshswarm.volumes.copies=1 books_ledger1
meshswarm volume snapshot books_data1
meshswarm volume restore books_data1 --as restored`},
	} {
		lab.Eventually(t, 2*time.Minute, c.command, func() error { return run(t.Context(), s.Laptop, c.command) })
		lab.CutPower(t, s.Servers...)
		for _, h := range s.Servers {
			h.SwitchOn(t)
		}
		lab.Eventually(t, 2*time.Minute, "the file in "+c.volume, func() error {
			return run(t.Context(), s.Laptop, "meshswarm volume export -o out.tar "+c.volume+
				" && tar -xOf out.tar --wildcards '*file' | cmp - file")
		})
	}
}
