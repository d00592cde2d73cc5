package loads

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"
)

// questions resolves a name over UDP, with one query at a time per socket.
func questions(ctx context.Context, spec Spec) (Result, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var done atomic.Int64
	run, ctx := errgroup.WithContext(ctx)
	for range spec.Streams {
		run.Go(func() error { return ask(ctx, spec, &done) })
	}
	r, err := measure(ctx, spec, local(&done))
	stop()
	if e := run.Wait(); e != nil {
		return r, e
	}
	r.Total = float64(done.Load())
	return r, err
}

func ask(ctx context.Context, spec Spec, done *atomic.Int64) error {
	conn, err := new(net.Dialer).DialContext(ctx, "udp", spec.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	packet, err := new(dns.Msg).SetQuestion(dns.Fqdn(spec.Name), dns.TypeA).Pack()
	if err != nil {
		return err
	}
	b := make([]byte, 1500)
	for first := true; ctx.Err() == nil; {
		if _, err := conn.Write(packet); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
			return err
		}
		n, err := conn.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		}
		if err != nil {
			return err
		}
		if first {
			// Only the first response is parsed, to keep the client's own work small.
			var m dns.Msg
			if err := m.Unpack(b[:n]); err != nil {
				return err
			}
			if len(m.Answer) == 0 {
				return fmt.Errorf("%s has no address for %s: %s", spec.Addr, spec.Name, dns.RcodeToString[m.Rcode])
			}
			first = false
		}
		done.Add(1)
	}
	return nil
}
