package cert

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/meshswarm/meshswarm/agent/rpc/meshport"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/tcpconn"
)

// A passed stream begins with eight bytes that identify the sender's process, the length of the client's address in one
// byte, and that address in the binary form of netip.AddrPort. If the client is a task, its address is in the IPv6 form
// with the zone taskZone.
// A holder answers with one byte. The rest in both directions is the client's TLS.
const (
	// nextHolder is how long a holder has before the next one is asked, too. passTimeout limits the whole search.
	nextHolder  = 250 * time.Millisecond
	passTimeout = 10 * time.Second
	// halfClosed is how long the holder may go on sending after the client's end of the stream.
	halfClosed = 30 * time.Second
	// stall is how long either side may take nothing of the stream.
	stall = time.Minute
	// watchEvery is how often a stream looks whether its holder still answers.
	watchEvery = time.Second
)

const taskZone = "task"

// passedAddr returns a client's address as a passed stream has it.
func passedAddr(client net.Conn) netip.AddrPort {
	from, _ := netip.ParseAddrPort(client.RemoteAddr().String()) // it is a TCP address
	addr := from.Addr().WithZone("")
	if c, ok := client.(interface{ FromTask() bool }); ok && c.FromTask() {
		addr = netip.AddrFrom16(addr.As16()).WithZone(taskZone)
	}
	return netip.AddrPortFrom(addr, from.Port())
}

// PassOn carries a client's TLS stream to a holder and back, until one side ends it or the holder is lost. It
// returns false, and has not touched the stream, if this node is a holder itself. If none answers, it returns true.
// pipe copies one direction until it ends.
func (k *Keyring) PassOn(client net.Conn, pipe func(to io.Writer, from net.Conn) error) bool {
	if k.holdsKeys() {
		return false
	}
	holder, at := k.findHolder(passedAddr(client))
	if holder == nil {
		return !k.holdsKeys()
	}
	var up sync.WaitGroup
	defer up.Wait()
	open, cancel := context.WithCancel(context.Background())
	end := func() {
		cancel()
		_ = client.Close()
		_ = holder.Close()
	}
	defer end()
	cut := func() {
		tcpconn.Abort(client)
		tcpconn.Abort(holder)
	}
	if k.RelayKeepalives != nil {
		defer k.RelayKeepalives(holder, client)()
	}
	up.Go(func() { // the client cannot notice the loss: this node's kernel acknowledges all that it sends
		for ctxtime.Sleep(open, watchEvery) == nil {
			if !k.Answers(at) {
				cut()
			}
		}
	})
	up.Go(func() {
		passEnd(open, holder, pipe(impatient{holder}, client))
		if ctxtime.Sleep(open, halfClosed) == nil {
			cut()
		}
	})
	if pipe(impatient{client}, holder) != nil {
		tcpconn.Reset(client)
		tcpconn.Abort(holder)
	}
	return true
}

// passEnd tells the holder how the client's direction has ended. Once open has ended, the stream is over.
func passEnd(open context.Context, holder net.Conn, err error) {
	_, holderFailed := errors.AsType[writeError](err)
	switch half, canHalfClose := holder.(interface{ CloseWrite() error }); {
	case open.Err() != nil:
	case holderFailed: // the client still gets what the holder has sent
	case err != nil:
		tcpconn.Reset(holder)
	case !canHalfClose || half.CloseWrite() != nil:
		_ = holder.Close()
	}
}

// writeError is an error of the connection that is written to.
type writeError struct{ error }

// impatient is a connection whose writes fail after stall.
type impatient struct{ conn net.Conn }

// Write implements io.Writer.
func (w impatient) Write(p []byte) (int, error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(stall))
	n, err := w.conn.Write(p)
	if err != nil {
		return n, writeError{err}
	}
	return n, nil
}

// Announce tells the holders that this process has replaced another agent in an upgrade. The holders then ask the
// clients whose streams the old agent passes on to reconnect. The old agent cannot ask them, because it does not
// terminate their TLS.
func (k *Keyring) Announce(ctx context.Context) {
	if k.holdsKeys() {
		return
	}
	var all sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	holders, _ := k.holders()
	for _, to := range holders {
		all.Go(func() {
			if c, err := k.offerStream(ctx, to, netip.AddrPortFrom(to, 0)); err == nil {
				_ = c.Close()
			}
		})
	}
	all.Wait()
}

// Close ends the searches for a holder.
func (k *Keyring) Close() { close(k.closed) }

// holders returns the mesh addresses of the other holders: first the holder that answered last, then those that are up,
// then those that the assignments call down, which may be outdated without a leader. Holders that the mesh has lost are
// left out, and counted in lost.
func (k *Keyring) holders() (addrs []netip.Addr, lost int) {
	nodes, ids := k.Nodes(), slices.Clone(k.ring.Load().Public.Holders)
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	last := k.answered.Load()
	var down []netip.Addr
	for _, id := range ids {
		n := nodes[id]
		switch {
		case id == k.NodeID || !n.Mesh.Addr.IsValid():
		case !k.Answers(n.Mesh.Addr):
			lost++
		case n.Down:
			down = append(down, n.Mesh.Addr)
		case last != nil && *last == n.Mesh.Addr:
			addrs = slices.Insert(addrs, 0, n.Mesh.Addr)
		default:
			addrs = append(addrs, n.Mesh.Addr)
		}
	}
	return append(addrs, down...), lost
}

// findHolder returns a stream to the first holder that accepts it. It asks the holders in turn, without waiting long
// for any, and repeats that until passTimeout, because a holder is away for a moment while it is upgraded. It never has
// two requests open at one holder, which would multiply the load of a slow holder. When all holders are lost it gives
// up at once, so that the client can try another node.
func (k *Keyring) findHolder(client netip.AddrPort) (net.Conn, netip.Addr) {
	type stream struct {
		net.Conn
		holder netip.Addr
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), passTimeout)
	defer cancel()
	found := make(chan stream)
	var asked sync.Map // the holders that have yet to answer
	for queue := []netip.Addr(nil); !k.holdsKeys(); {
		if len(queue) == 0 {
			holders, lost := k.holders()
			if len(holders) == 0 && lost > 0 {
				cancel()
			}
			queue = slices.DeleteFunc(holders, func(to netip.Addr) bool { _, open := asked.Load(to); return open })
		}
		if len(queue) > 0 {
			to := queue[0]
			queue = queue[1:]
			asked.Store(to, nil)
			asking.Go(func() {
				defer asked.Delete(to)
				if c, err := k.offerStream(ctx, to, client); err == nil {
					select {
					case found <- stream{c, to}:
						k.answered.Store(&to)
					case <-ctx.Done():
						_ = c.Close()
					}
				}
			})
		}
		select {
		case s := <-found:
			return s.Conn, s.holder
		case <-time.After(nextHolder):
		case <-k.closed:
			return nil, netip.Addr{}
		case <-ctx.Done():
			k.log.Warn("", "a client of a site is not served: no node with the keys answers")
			return nil, netip.Addr{}
		}
	}
	return nil, netip.Addr{}
}

// offerStream connects to one holder, sends the header of a passed stream, and waits until the holder accepts it.
func (k *Keyring) offerStream(ctx context.Context, to netip.Addr, client netip.AddrPort) (net.Conn, error) {
	c, err := k.Dial(ctx, netip.AddrPortFrom(to, meshport.PassedTLS))
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	addr, _ := client.MarshalBinary() // it has no errors
	if _, err = c.Write(slices.Concat(k.process[:], []byte{byte(len(addr))}, addr)); err == nil {
		_, err = io.ReadFull(c, make([]byte, 1))
	}
	canceled := !stop()
	if canceled || err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("pass a stream to %s: %w", to, errors.Join(err, ctx.Err()))
	}
	return c, nil
}
