package executor

import (
	"encoding/json"
	"testing"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// Nodes can read the attachments of released versions, and find what these have created in the engine.
// TestReleasedLabels checks the labels.
func TestGolden(t *testing.T) {
	attached := goldentest.Filled[state.AttachedContainer]()
	attached.Container, attached.Started = "Container", "Started"
	attached.Networks, attached.Ports = nil, nil   // these are not in the container's spec
	attached.Local, attached.Interfaces = nil, nil // only the node that wrote them reads them
	attached.MachineClosed = false                 // likewise
	goldentest.CheckValue(t, "attachment", goldentest.Codec[state.AttachedContainer]{
		Encode: func(a state.AttachedContainer) ([]byte, error) { return json.Marshal(AttachmentSpec(a)) },
		Decode: func(data []byte) (state.AttachedContainer, error) {
			var spec swarm.TaskSpec
			if err := json.Unmarshal(data, &spec); err != nil {
				return state.AttachedContainer{}, err
			}
			a, err := assemble(Config{}).attachment(state.AssignedTask{Spec: spec})
			if err != nil {
				return state.AttachedContainer{}, err
			}
			s := spec.ContainerSpec
			delete(s.Labels, sandboxLabel)
			delete(s.Labels, startedLabel)
			if len(s.Labels) == 0 { // 0.1 had no others
				s.Labels = nil
			}
			return state.AttachedContainer{
				Container: a.container,
				Started:   a.started,
				Sandbox:   a.sandbox.name,
				Hostname:  s.Hostname,
				Hosts:     s.Hosts,
				DNS:       s.DNSConfig,
				Sysctls:   s.Sysctls,
				PublishAt: s.Labels,
			}, nil
		},
		Text: func(data []byte) ([]byte, error) { return data, nil },
	}, attached)
	goldentest.CheckWords(t, map[string]any{
		"meshswarm-sandbox-ID": sandboxName("ID"),
		"DIR/sandboxes/ID":     assemble(Config{Dir: "DIR"}).dirs.of("ID"),
		"/run/content":         contentMount,
	})
}
