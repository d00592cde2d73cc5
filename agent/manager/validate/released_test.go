package validate

import (
	"regexp"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
	"github.com/meshswarm/meshswarm/state"
)

const repository = "../../.."

// TestReleasedLabels: the sources still contain all labels of a released version, and services accept this program's
// labels with the same values. Prefixes of labels end with a dot. agent/worker/executor tests the labels of containers
// and volumes.
func TestReleasedLabels(t *testing.T) {
	today := map[string]string{}
	one := uint64(1)
	for _, label := range releasedtest.Literals(t, repository,
		regexp.MustCompile(`^(com\.docker|meshswarm)(\.[a-z]+)+\.?$`)) {
		if label == "meshswarm.sock" {
			continue
		}
		today[label] = ""
		for _, value := range []string{"auto", "off", "0s", "10m"} {
			spec := swarm.ServiceSpec{Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: &one}},
				Labels: map[string]string{label: value}}
			if strings.HasPrefix(label, state.LabelPrefix) && validateOwnLabels(&spec) == nil {
				today[label+"="+value] = "of a service"
			}
		}
	}
	releasedtest.Check(t, "labels", today, nil)
}
