package lab

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A lab that an earlier version created still works.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "lab.json", goldentest.JSON[labState]())
	goldentest.CheckWords(t, map[string]any{"lab.json": labFile, "node1": labNodeName(0),
		"dir/meshswarm.sock": (&labNode{dir: "dir"}).socket()})
}
