package health

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/ownapi"
)

func TestLoneImage(t *testing.T) {
	nodes := []swarm.Node{{ID: "n1", Description: swarm.NodeDescription{Hostname: "vm1"}}}
	stats := ownapi.Stats{LoneImages: []ownapi.LoneImage{{Image: "db:1@sha256:00", NodeID: "n1", Error: "no space"}}}
	for _, p := range Problems(nodes, nil, nil, stats, time.Now()) {
		if p.Name == "vm1" && p.Severity == Warning && strings.Contains(p.Text, "only copy of image db:1, ") &&
			strings.Contains(p.Text, "no space") {
			return
		}
	}
	t.Error("the image is not reported")
}
