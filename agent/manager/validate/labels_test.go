package validate

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/label"
)

func serviceWithLabel(key, value string) swarm.ServiceSpec {
	return swarm.ServiceSpec{
		Name: "web", Labels: map[string]string{key: value},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "nginx"}},
	}
}

// TestNonsenseIsRefused: unless a row accepts anything, something checks its label, also if that is label.Together.
func TestNonsenseIsRefused(t *testing.T) {
	if err := CheckService(serviceWithLabel("team", `"?`)); err != nil {
		t.Fatalf("a service with a user's label is refused: %v", err)
	}

	for _, row := range state.Labels {
		acceptsAny := reflect.ValueOf(row.Syntax).Pointer() == reflect.ValueOf(label.Any).Pointer()
		isCheckedByControl := row.Key == state.LabelAllowRemoval || row.Key == state.LabelVolumeOffSite
		if !row.IsOn(label.Service) || acceptsAny || isCheckedByControl {
			continue
		}
		if CheckService(serviceWithLabel(row.Name(), `"?`)) == nil {
			t.Errorf(`a service with %s="? is accepted, want a refusal`, row.Name())
		}
	}
}

func TestUnknownLabels(t *testing.T) {
	for key, want := range map[string]string{
		"meshswarm.wbe":          "meshswarm.egress, meshswarm.volumes.*, meshswarm.publish.PORT/PROTOCOL",
		"meshswarm.volumes.copy": "for volumes there are meshswarm.volumes.wait, .copies, .every, ",
		state.LabelWebKeys:       "unknown label " + state.LabelWebKeys,
		"meshswarm-stack.later":  "<nil>",
	} {
		if got := fmt.Sprint(CheckService(serviceWithLabel(key, "true"))); !strings.Contains(got, want) {
			t.Errorf("a service with the label %s gets %q, want it to contain %q", key, got, want)
		}
	}
}
