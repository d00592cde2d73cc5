package control

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// overtakenCluster lets another request go first, between the decision and the proposal of a request.
type overtakenCluster struct {
	worldCluster
	overtake func()
}

func (c overtakenCluster) Propose(ctx context.Context, b state.Batch) (uint64, error) {
	c.overtake()
	return c.worldCluster.Propose(ctx, b)
}

type overtakenNode struct {
	LocalNode
	cluster overtakenCluster
}

func (n overtakenNode) Cluster() (Cluster, bool) { return n.cluster, true }

// Both requests choose the same number and, if the history is full, delete the same entry.
func TestDeploysAtOnceGetTheirOwnNumbers(t *testing.T) {
	for _, earlier := range []int{0, state.MaxDeploys} {
		bubbletest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			for i := range earlier {
				_, err := w.submit(fmt.Sprint("web=old:", i))
				w.must(err)
				w.settle()
			}
			slow := *w.backend
			slow.Node = overtakenNode{slow.Node, overtakenCluster{worldCluster{w: w}, sync.OnceFunc(func() {
				_, err := w.submit("web=app:1")
				w.must(err)
			})}}
			request, err := parseServices("web=app:2")
			w.must(err)
			if p, err := slow.submit(testStack, ada, request); err != nil || p.Number != earlier+2 {
				t.Errorf("after %d deploys, the second of two has got the number %d: %v", earlier, p.Number, err)
			}
		})
	}
}
