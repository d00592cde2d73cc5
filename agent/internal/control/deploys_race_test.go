package control

import (
	"context"
	"sync"
	"testing"

	"github.com/meshswarm/meshswarm/integration/bubbletest"
	"github.com/meshswarm/meshswarm/raft/state"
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

func TestDeploysAtOnceGetTheirOwnNumbers(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		slow := *w.backend
		slow.Node = overtakenNode{slow.Node, overtakenCluster{worldCluster{w: w}, sync.OnceFunc(func() {
			_, err := w.submit("web=app:1")
			w.must(err)
		})}}
		request, err := parseServices("web=app:2")
		w.must(err)
		if p, err := slow.submit(testStack, "ada", request); err != nil || p.Number != 2 {
			t.Errorf("the second deploy has got the number %d: %v", p.Number, err)
		}
	})
}
