package stack

import (
	"fmt"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/state"
)

func TestCheckoutThatLostItsContext(t *testing.T) {
	var record []string
	var history []state.Deploy
	for _, step := range []struct {
		what, origin, context string
		noBuild, isRefused    bool
	}{
		{what: "the first build", origin: "laptop", context: "."},
		{what: "a mistyped context", origin: "laptop", context: "ap", isRefused: true},
		{what: "a checkout without the context", origin: "ci", context: "ap"},
		{what: "after another checkout's deploy", origin: "laptop", context: "ap", isRefused: true},
		{what: "--no-build with the context", origin: "laptop", context: ".", noBuild: true},
		{what: "the mistake after that", origin: "laptop", context: "ap", isRefused: true},
		{what: "--no-build without the context", origin: "laptop", context: "ap", noBuild: true},
		{what: "it no longer builds", origin: "laptop", context: "ap"},
	} {
		o := Options{origin: step.origin, noBuild: step.noBuild, known: record}
		m := &imageManager{inSwarm: "b", origin: "built"}
		plan, err := m.planImages(t, "web: {build: "+step.context+"}", o)
		if (err != nil) != step.isRefused || (step.isRefused && !strings.Contains(fmt.Sprint(err), "--no-build")) {
			t.Fatalf("%s: got %v, want a refusal: %t", step.what, err, step.isRefused)
		}
		if err != nil {
			continue
		}

		plan.history = history
		plan.keepBuilders()
		record = plan.o.noted()
		history = append(history, state.Deploy{Origin: step.origin})
	}
}
