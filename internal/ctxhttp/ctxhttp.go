// Package ctxhttp serves HTTP for as long as a context lasts.
package ctxhttp

import (
	"context"
	"net"
	"net/http"
	"sync"
)

// Serve serves HTTP/1 on ln until ctx ends, and then returns nil, or until ln fails. It ends the requests, and waits
// for their handlers, which http.Server.Close does not: afterwards none of them writes a file. A handler that has
// hijacked its connection is not waited for. Serve sets the server's BaseContext and ConnState.
func Serve(ctx context.Context, srv *http.Server, ln net.Listener) error {
	var conns sync.WaitGroup
	defer conns.Wait()
	serving, cancel := context.WithCancel(ctx)
	defer cancel()
	closeListener := sync.OnceFunc(func() { _ = ln.Close() })
	defer closeListener() // waits for the other call, so that the address is free when Serve returns
	context.AfterFunc(serving, closeListener)
	defer srv.Close()
	srv.BaseContext = func(net.Listener) context.Context { return serving }
	srv.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			conns.Add(1)
		case http.StateClosed, http.StateHijacked:
			conns.Done()
		}
	}
	if err := srv.Serve(ln); ctx.Err() == nil {
		return err
	}
	return nil
}
