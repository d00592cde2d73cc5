package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"
)

// headStart is how long DialNode waits for its first way before it also tries the other. It leaves most of dialTimeout.
const headStart = time.Second

// DialNode connects to another node. A machine's proxy is usually meant for the internet, and few list their nodes in
// NO_PROXY. So a node in one of the machine's own subnets is tried directly first, any other through the proxy first,
// and each gets the other way if the first fails or stalls. A Client may insist on the proxy: see wrongPeers.
func (p HTTPProxy) DialNode(ctx context.Context, network, addr string) (net.Conn, error) {
	if proxy, err := p.proxyFor(addr); err != nil || proxy == nil {
		return p.DialContext(ctx, network, addr)
	}
	first, second := p, HTTPProxy{}
	stalled := time.After(headStart)
	isNear := isOnLink(addr)
	if ctx.Value(proxyFirstKey{}) == addr {
		stalled = nil
	} else if isNear {
		first, second = second, first
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		conn net.Conn
		err  error
	}
	results := make(chan attempt)
	try := func(way HTTPProxy) {
		conn, err := way.DialContext(ctx, network, addr)
		results <- attempt{conn, err}
	}
	go try(first)
	var a attempt
	select {
	case a = <-results:
		if a.err == nil {
			return a.conn, nil
		}
		go try(second)
	case <-stalled:
		go try(second)
		a = <-results
		if a.err == nil {
			cancel()
		}
	}
	b := <-results
	switch {
	case a.err == nil && b.err == nil:
		_ = b.conn.Close()
		return a.conn, nil
	case a.err == nil:
		return a.conn, nil
	case b.err == nil:
		return b.conn, nil
	case errors.Is(b.err, ErrProxy):
		a, b = b, a
	}
	if isNear && errors.Is(b.err, syscall.ECONNREFUSED) { // its machine has answered, so the proxy is not to blame
		return nil, fmt.Errorf("%w; %s", b.err, a.err.Error())
	}
	return nil, fmt.Errorf("%w; without the proxy: %w", a.err, b.err)
}

// wrongPeers has the addresses at which a handshake has failed. A direct connection can end at a firewall that
// intercepts it, or at another machine with the same private address. The next connections to such an address wait for
// the proxy, until one of them fails too.
type wrongPeers struct{ addrs sync.Map }

// proxyFirstKey is the key of a context's value: the address for which DialNode waits for the proxy.
type proxyFirstKey struct{}

// dialTLS is the function of that name, and records its outcome.
func (w *wrongPeers) dialTLS(ctx context.Context, dial dialFunc, addr string, cfg *tls.Config) (*tls.Conn, error) {
	_, wasWrong := w.addrs.Load(addr)
	if wasWrong {
		ctx = context.WithValue(ctx, proxyFirstKey{}, addr)
	}
	connected := false
	conn, err := dialTLS(ctx, func(ctx context.Context, network, addr string) (net.Conn, error) {
		raw, err := dial(ctx, network, addr)
		connected = err == nil
		return raw, err
	}, addr, cfg)
	switch {
	case err != nil && wasWrong:
		w.addrs.Delete(addr)
	case err != nil && connected:
		w.addrs.Store(addr, true)
	}
	return conn, err
}

// isOnLink reports whether addr has an IP address in a subnet of one of this machine's interfaces.
func isOnLink(addr string) bool {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return false
	}
	own, _ := net.InterfaceAddrs() // without them, the proxy comes first
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		subnet, ok := a.(*net.IPNet)
		return ok && subnet.Contains(to.Addr().AsSlice())
	})
}
