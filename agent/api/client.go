package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/state/egress"
	"github.com/meshswarm/meshswarm/state/reason"
)

// Limits of what is read of a response, in bytes. An explanation with ten thousand nodes fits.
const (
	maxResponse = 64 << 20
	maxError    = 64 << 10
)

// Client calls the own API of the node that a client of Docker's is connected to, at a socket, over ssh or over TLS.
type Client struct {
	Node *client.Client
	// Send sends a request. If it is nil, a node that has passed MarkRemote gets it on a kept connection. Otherwise
	// each request uses a new connection, and one for a JSON response follows a ping, so that the error is Docker's
	// when no node answers.
	Send func(*http.Request) (*http.Response, error)
	// maxAnswer replaces maxResponse, unless it is 0.
	maxAnswer int64
}

// New returns a client of a node.
func New(node *client.Client) Client { return Client{Node: node} }

// Host returns the node's host name in requests: over TCP it must be the one in the node's certificate.
func (c Client) Host() string {
	if at, err := client.ParseHostURL(c.Node.DaemonHost()); err == nil && at.Scheme == "tcp" {
		return at.Host
	}
	return "meshswarm"
}

// Error is a response with the status of a failure.
type Error struct {
	Code int
	// Status is like "404 Not Found", Request like "GET /meshswarm/stats". Message is the node's, and may be empty.
	Status, Request, Message string
	// Marked is Message with its reason and its marks.
	Marked reason.Message
}

// Error has the prefix that Docker's client has.
func (e *Error) Error() string {
	return "Error response from daemon: " + cmp.Or(e.Message, "the node answers "+e.Status+" to "+e.Request)
}

// Unwrap returns the class of the status, so that errdefs.IsUnavailable and the like work as with Docker's client.
func (e *Error) Unwrap() error { return errorClasses[e.Code] }

var errorClasses = map[int]error{
	http.StatusBadRequest:         errdefs.ErrInvalidArgument,
	http.StatusUnauthorized:       errdefs.ErrUnauthenticated,
	http.StatusForbidden:          errdefs.ErrPermissionDenied,
	http.StatusNotFound:           errdefs.ErrNotFound,
	http.StatusConflict:           errdefs.ErrConflict,
	http.StatusNotImplemented:     errdefs.ErrNotImplemented,
	http.StatusServiceUnavailable: errdefs.ErrUnavailable,
}

// StatusOf returns the HTTP status of an Error, and 0 for any other error.
func StatusOf(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}

// errorOf reads and closes the response to a request that has failed.
func errorOf(request *http.Request, response *http.Response) error {
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxError)) // then the status has to do
	m := readError(request.Context(), response.Header, body)
	return &Error{
		Code: response.StatusCode, Status: response.Status, Request: request.Method + " " + request.URL.EscapedPath(),
		Message: m.String(), Marked: m,
	}
}

// Do sends a request, and returns a response of success, whose body the caller closes. body is JSON, unless the method
// is PUT, and may be nil. If the route is unknown because the swarm is too old, the error is ErrOldSwarm.
func (c Client) Do(ctx context.Context, r Request, body io.Reader) (*http.Response, error) {
	response, err := c.do(ctx, r, body)
	if IsUnknownRoute(err) && c.isOldSwarm(ctx) {
		return nil, ErrOldSwarm
	}
	return response, err
}

func (c Client) newRequest(ctx context.Context, r Request, body io.Reader) (*http.Request, error) {
	request, err := http.NewRequestWithContext(ctx, r.Method, "http://"+c.Host()+r.Path, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("User-Agent", "meshswarm "+egress.UserAgentToken)
	if r.Method == http.MethodPut {
		request.Header.Set("Content-Type", "application/octet-stream")
	} else if request.ContentLength > 0 {
		request.Header.Set("Content-Type", "application/json")
	}
	return request, nil
}

func (c Client) do(ctx context.Context, r Request, body io.Reader) (*http.Response, error) {
	request, err := c.newRequest(ctx, r, body)
	if err != nil {
		return nil, err
	}

	response, err := c.send(request)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		return nil, errorOf(request, response)
	}
	return response, err
}

// withHeader returns a client whose requests have a header.
func (c Client) withHeader(name, value string) Client {
	send := c.send
	c.Send = func(r *http.Request) (*http.Response, error) {
		r.Header.Set(name, value)
		return send(r)
	}
	return c
}

func (c Client) send(request *http.Request) (*http.Response, error) {
	if c.Send != nil {
		return c.Send(request)
	}
	if remote := remoteOf(c.Node); remote != nil {
		return remote.send(request)
	}

	dial := c.Node.Dialer()
	once := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
	}}
	response, err := once.Do(request)
	if err != nil {
		return nil, fmt.Errorf("ask the node: %w", err)
	}
	return response, nil
}

// Open is Do for a response that is a stream. The caller closes it.
func (c Client) Open(ctx context.Context, r Request, body []byte) (io.ReadCloser, error) {
	response, err := c.Do(ctx, r, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	return response.Body, nil
}

// Ask returns the JSON response to a request without a body.
func Ask[T any](ctx context.Context, c Client, r Request) (T, error) {
	return call[T](ctx, c, r, nil)
}

// none is the response of a route that has none.
type none struct{}

// call sends a request and decodes the response. A body of bytes is sent as it is, any other as JSON.
func call[T any](ctx context.Context, c Client, r Request, body any) (out T, err error) {
	data, raw := body.([]byte)
	if !raw && body != nil {
		if data, err = json.Marshal(body); err != nil {
			return out, err
		}
	}
	if c.Send == nil && remoteOf(c.Node) == nil {
		if _, err := c.Node.Ping(ctx); err != nil {
			return out, err
		}
	}
	response, err := c.Open(ctx, r, data)
	if err != nil {
		return out, err
	}
	defer response.Close()
	text, err := io.ReadAll(io.LimitReader(response, cmp.Or(c.maxAnswer, maxResponse)))
	if _, empty := any(out).(none); err == nil && !empty {
		err = json.Unmarshal(text, &out)
	}
	if err != nil {
		return *new(T), fmt.Errorf("read the node's answer: %w", err)
	}
	return out, nil
}

// command is call for a route without a response.
func (c Client) command(ctx context.Context, r Request) error {
	_, err := call[none](ctx, c, r, nil)
	return err
}
