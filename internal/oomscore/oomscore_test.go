package oomscore

import "testing"

func TestScores(t *testing.T) {
	for name, c := range map[string]struct {
		node              Node
		container, helper int
	}{
		"started by hand":          {0, 300, 250},
		"service of an account":    {200, 500, 450},
		"protected by root":        {-900, 300, 250},
		"in a disposable sandbox":  {1000, 1000, 1000},
		"close to the highest one": {980, 1000, 980},
	} {
		container := c.node.Container()
		helper := c.node.Helper(container)
		if container != c.container || helper != c.helper {
			t.Errorf("%s: a container has %d and its helper %d, want %d and %d", name, container, helper,
				c.container, c.helper)
		}
	}
}

func TestHelperOfProtectedContainer(t *testing.T) {
	if got := Node(0).Helper(-500); got != -500 {
		t.Errorf("Helper(-500) = %d, want the container's score", got)
	}
}
