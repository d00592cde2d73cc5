package scratch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/agent/snapshot"
)

// Send is Starter.Start on the node that dial connects to. fill has returned when Send does.
func Send(
	ctx context.Context, dial func(context.Context) (net.Conn, error), d verify.Database,
	fill verify.Fill,
) verify.Outcome {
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
	outcome, err := put(ctx, dial, r)
	if err != nil {
		return verify.Outcome{Declined: fmt.Sprintf("the node gave no answer: %v", err)}
	}
	return outcome
}

func put(
	ctx context.Context, dial func(context.Context) (net.Conn, error), body io.Reader,
) (outcome verify.Outcome, _ error) {
	route := api.RouteNodeRehearse
	request, err := http.NewRequestWithContext(ctx, route.Method, "http://node"+route.MeshPath(), body)
	if err != nil {
		return outcome, err
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return outcome, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return outcome, errors.New(response.Status)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, 64<<10)).Decode(&outcome)
	return outcome, err
}
