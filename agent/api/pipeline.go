package api

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
)

// Pipeline sends requests without bodies on one connection, and does not wait for the responses in between (HTTP/1.1
// pipelining). The node carries them out in order, even those after a failure. answered gets the outcome of each.
//
// An error means that the remaining requests have no response. The node may still have carried them out, so they are
// not sent again.
func (c Client) Pipeline(ctx context.Context, requests []Request, answered func(index int, err error)) error {
	ForgetReads(ctx)

	for done := 0; done < len(requests); {
		err := c.pipelineOnce(ctx, requests[done:], func(err error) {
			answered(done, err)
			done++
		})
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pipelineOnce uses one connection. It returns early if a response announces the connection's end, as during an
// upgrade: the node then reads no further request.
func (c Client) pipelineOnce(ctx context.Context, requests []Request, answered func(error)) error {
	var sent []*http.Request
	var text bytes.Buffer
	for _, r := range requests {
		request, err := c.newRequest(ctx, r, nil)
		if err != nil {
			return err
		}
		if err := request.Write(&text); err != nil {
			return err
		}
		sent = append(sent, request)
	}

	conn, err := c.Node.Dialer()(ctx)
	if err != nil {
		return noConnectionError{fmt.Errorf("ask the node: %w", err)}
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	written := make(chan struct{})
	go func() {
		defer close(written)
		_, _ = text.WriteTo(conn) // then a response is missing
	}()
	defer func() {
		_ = conn.Close()
		<-written
	}()

	responses := bufio.NewReader(conn)
	for _, request := range sent {
		response, err := http.ReadResponse(responses, request)
		if err != nil {
			return fmt.Errorf("read the node's answer: %w", err)
		}

		answered(outcomeOf(request, response))
		if response.Close {
			break
		}
	}
	return nil
}

// outcomeOf reads a response to its end, and returns its error.
func outcomeOf(request *http.Request, response *http.Response) error {
	if response.StatusCode >= http.StatusMultipleChoices {
		return errorOf(request, response)
	}

	_, _ = io.Copy(io.Discard, response.Body) // the status stands
	return nil
}
