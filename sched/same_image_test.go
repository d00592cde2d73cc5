package sched

import (
	"testing"

	"github.com/docker/docker/api/types/swarm"
)

func TestHaveSameImage(t *testing.T) {
	const id, otherID = "-3fa9c1d2e4b5", "-0123456789ab"
	spec := func(written, added string) *swarm.ServiceSpec {
		s := &swarm.ServiceSpec{}
		s.Labels = map[string]string{labelImage: written}
		s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: written + added}
		return s
	}

	for name, c := range map[string]struct {
		a, b *swarm.ServiceSpec
		want bool
	}{
		"one name":             {spec("app:1", ""), spec("app:1", ""), true},
		"one build":            {spec("s-web:latest", id), spec("s-worker:latest", id), true},
		"two builds":           {spec("s-web:latest", id), spec("s-db:latest", otherID), false},
		"one digest":           {spec("web:1", "@sha256:a"), spec("worker:1", "@sha256:a"), true},
		"two digests":          {spec("web:1", "@sha256:a"), spec("db:1", "@sha256:b"), false},
		"tags with one commit": {spec("web:1"+id, ""), spec("db:1"+id, ""), false},
	} {
		if got := haveSameImage(c.a, c.b); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
