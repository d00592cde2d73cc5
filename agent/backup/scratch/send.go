package scratch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// Send is Starter.Start on another node. fill has returned when Send does.
func Send(ctx context.Context, dial meshport.Dial, node string, d verify.Database, fill verify.Fill) verify.Outcome {
	r, w := io.Pipe()
	var sending sync.WaitGroup
	sending.Go(func() {
		err := json.NewEncoder(w).Encode(d)
		if err == nil {
			err = fill(snapshot.NewEncoder(w))
		}
		w.CloseWithError(err)
	})
	defer sending.Wait()
	defer r.CloseWithError(errors.New("the node has answered"))
	outcome, err := put(ctx, dial, node, r)
	if err != nil {
		return verify.Outcome{Declined: fmt.Sprintf("the node gave no answer: %v", err)}
	}
	return outcome
}

func put(ctx context.Context, dial meshport.Dial, node string, body io.Reader) (outcome verify.Outcome, _ error) {
	route := api.RouteNodeRehearse
	answer, err := meshport.Client{Dial: dial}.Ask(ctx, node, route.Method, route.MeshPath(), body)
	if err != nil {
		return outcome, err
	}
	defer answer.Close()

	err = json.NewDecoder(io.LimitReader(answer, 64<<10)).Decode(&outcome)
	return outcome, err
}
