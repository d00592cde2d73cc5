package api

import (
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"

	"github.com/docker/docker/client"
)

// MarkRemote prepares a client of Docker's for a node on another machine, where each round trip counts. Our own routes
// then share its connections, and it serves ReadAhead. The client's dialer must return connections that are ready for
// plain HTTP. Call it after KeepErrorMarks, and before the first request.
func MarkRemote(node *client.Client) error {
	c := node.HTTPClient()
	c.Transport = &remoteTransport{c.Transport}
	return client.WithHTTPClient(c)(node)
}

// remoteOf returns the transport of a client that has passed MarkRemote, or nil.
func remoteOf(node *client.Client) *remoteTransport {
	t, _ := node.HTTPClient().Transport.(*remoteTransport)
	return t
}

type remoteTransport struct{ next http.RoundTripper }

// send is Client.Send on a kept connection. If that breaks, package http repeats only a GET or HEAD, or a request of
// which it has written nothing.
func (t *remoteTransport) send(request *http.Request) (*http.Response, error) {
	var isConnected atomic.Bool
	ctx := httptrace.WithClientTrace(request.Context(), &httptrace.ClientTrace{
		GetConn: func(string) { isConnected.Store(false) },
		GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) },
	})

	web := http.Client{Transport: t, CheckRedirect: client.CheckRedirect}
	response, err := web.Do(request.WithContext(ctx))
	if err == nil {
		return response, nil
	}

	err = fmt.Errorf("ask the node: %w", err)
	if !isConnected.Load() && ctx.Err() == nil {
		return nil, noConnectionError{err}
	}
	return nil, err
}

// noConnectionError is an error for which client.IsErrConnectionFailed is true.
type noConnectionError struct{ error }

func (e noConnectionError) Unwrap() []error {
	//lint:ignore SA1019 nothing else returns an error of that type
	return []error{e.error, client.ErrorConnectionFailed("")}
}
