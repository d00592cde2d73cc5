package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/sched/assign"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxStreams limits the reverse streams that a node serves at once. In a reverse stream, the node sends logs or an
// answer about volumes that the leader has requested through the session.
const maxStreams = 64

var (
	errManagerSilent = errors.New("manager is silent")
	errReconnect     = errors.New("the session begins again")
)

// clientSession is the node's side of one session.
type clientSession struct {
	*Client
	addr         string
	ctx          context.Context
	clientCtx    context.Context // the client's; see processEnds
	receiverDone chan struct{}   // closed after the manager's last message
	stream       *rpc.Stream
	toSend       chan upMessage // resyncs and refusals, for the sender
	group        *errgroup.Group
	slots        chan struct{} // for reverse streams
	stretch      stretch
	handling     atomic.Bool // the receiver is busy with a message, and so reads no other

	// Used by the receiver only.
	partial   partialUpdate
	seq       uint64
	resyncing bool // a delta was missing or unusable, and the full one has not come yet
	assigned  bool // an update has been applied
	welcomed  bool
}

// session runs one session with the manager at addr until it ends. welcomed reports whether the manager accepted it.
func (c *Client) session(ctx context.Context, addr string, timeout time.Duration) (welcomed bool, err error) {
	facts := c.cfg.Facts() // may take a moment, and a manager does not wait long for them
	first := upMessage{Facts: &facts, Digest: c.digest()}
	clientCtx := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf("%s did not answer: %w", addr, rpc.ErrUnreachable))
	})
	open, abort := context.WithCancel(context.WithoutCancel(ctx)) // the stream outlives ctx, for the Ending message
	defer abort()
	opened := context.AfterFunc(ctx, abort)
	stream, err := c.cfg.RPC.Open(open, addr, rpc.PathSession)
	opened()
	if !timer.Stop() && err == nil {
		stream.Close()
	}
	if err != nil {
		return false, cause(ctx, err)
	}
	defer stream.Close()
	g, ctx := errgroup.WithContext(ctx)
	s := &clientSession{
		Client:       c,
		addr:         addr,
		ctx:          ctx,
		clientCtx:    clientCtx,
		receiverDone: make(chan struct{}),
		stream:       stream,
		toSend:       make(chan upMessage, 2*maxStreams),
		group:        g,
		slots:        make(chan struct{}, maxStreams),
	}
	c.outbox.reset()
	c.lowWater.reset()
	stop := context.AfterFunc(ctx, func() {
		if s.processEnds() { // send reports it, and the leader ends the session
			select {
			case <-s.receiverDone:
			case <-time.After(c.endingTimeout):
			}
		}
		stream.Close()
	})
	defer stop()
	g.Go(s.receive)
	g.Go(func() error { return s.send(first) })
	g.Go(s.watch)
	err = g.Wait()
	if s.welcomed && c.cfg.Connected != nil {
		c.cfg.Connected("")
	}
	return s.welcomed, err
}

// processEnds reports whether the session ends because the node's process does.
func (s *clientSession) processEnds() bool {
	return s.clientCtx.Err() != nil && !errors.Is(context.Cause(s.clientCtx), errMoved)
}

// cause returns why ctx was cancelled, or err if it was not.
func cause(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// watch ends the session when the manager is silent.
func (s *clientSession) watch() error {
	every := s.cfg.Timeout / 10
	pause := every
	check := time.NewTimer(pause)
	defer check.Stop()
	lastRead, lastCheck := s.stream.LastRead(), time.Now()
	var late time.Duration // this process's own delays since lastRead, during which messages may have gone unread
	for {
		select {
		case <-s.ctx.Done():
			return nil
		case <-s.reconnect:
			return errReconnect
		case <-check.C:
			now := time.Now()
			late += max(0, now.Sub(lastCheck)-pause-usualDelay)
			lastCheck = now
			if last := s.stream.LastRead(); last != lastRead {
				lastRead, late = last, 0
			}
			if s.handling.Load() {
				late = now.Sub(lastRead)
			}
			silence := now.Sub(lastRead)
			if silence > s.stretch.of(s.cfg.Timeout)-every+late {
				return errManagerSilent
			}
			pause = every
			if silence <= s.stretch.of(s.cfg.Period) {
				pause = calmPause(s.cfg.Period, every)
			}
			check.Reset(pause)
		}
	}
}

// endingTimeout is how long a process that stops waits until the leader has got its Ending message.
const endingTimeout = 200 * time.Millisecond

// send is the session's only writer. It sends facts, statuses, queued messages and heartbeats, and a final Ending
// message when the node's process stops.
func (s *clientSession) send(first upMessage) error {
	usage := newUsageSender(s.cfg.Usage)
	usage.addNews(&first)
	var loadChanged <-chan struct{}
	if s.cfg.Load != nil {
		loadChanged, first.Load = s.cfg.Load.Changed(), s.cfg.Load.Load()
	}
	if err := s.sendFirst(first); err != nil {
		return err
	}
	heartbeat := time.NewTimer(s.cfg.Period)
	defer heartbeat.Stop()
	send := func(m any) error {
		heartbeat.Reset(s.stretch.of(s.cfg.Period))
		return s.stream.Send(m)
	}
	// The leader ends a session with more than 20 facts in 10 s. Beyond this pace, changes are collected.
	factsPace := limitOf(15, 10*time.Second)
	factsChanged := s.factsChanged
	var factsAllowed <-chan time.Time
	for {
		var err error
		select {
		case <-s.ctx.Done():
			if s.processEnds() {
				return s.stream.Send(upMessage{Ending: true, Absence: time.Duration(s.absence.Load())})
			}
			return nil
		case <-heartbeat.C:
			err = send(nil)
		case <-factsChanged:
			facts := s.cfg.Facts()
			err = send(upMessage{Facts: &facts})
			if wait := factsPace.Reserve().Delay(); wait > 0 {
				factsChanged = nil
				factsAllowed = time.After(wait)
			}
		case <-factsAllowed:
			factsChanged, factsAllowed = s.factsChanged, nil
		case m := <-s.toSend:
			err = send(m)
		case <-s.lowWater.wake:
			if applied, asks := s.lowWater.take(); applied != 0 || len(asks) > 0 {
				m := upMessage{Applied: applied, Ask: asks}
				usage.addNews(&m)
				err = send(m)
			}
		case <-usage.changed:
			usage.pause()
			var m upMessage
			if usage.addNews(&m) {
				err = send(m)
			}
		case <-loadChanged:
			err = send(upMessage{Load: s.cfg.Load.Load()})
		case <-usage.paused:
			usage.resume()
		case <-s.outbox.wake:
			if batch, statuses := s.outbox.take(); len(statuses) > 0 {
				err = send(upMessage{Batch: batch, Statuses: statuses})
			}
		}
		if err != nil {
			return err
		}
	}
}

// enqueue passes a message to the sender. It is dropped when the session is over.
func (s *clientSession) enqueue(m upMessage) {
	select {
	case s.toSend <- m:
	case <-s.ctx.Done():
	}
}

// receive handles the leader's messages.
func (s *clientSession) receive() error {
	defer close(s.receiverDone)
	for {
		message, err := s.stream.ReceiveRaw()
		if errors.Is(err, io.EOF) {
			return errors.New("manager ended the session")
		}
		if err != nil {
			return err
		}
		s.handling.Store(true)
		err = s.handle(message)
		s.handling.Store(false)
		if err != nil {
			return err
		}
	}
}

func (s *clientSession) handle(message []byte) error {
	if len(message) == 0 {
		return nil
	}
	if assign.IsShare(message) {
		s.partial.shares = append(s.partial.shares, message)
		return nil
	}
	var m downMessage
	if err := json.Unmarshal(message, &m); err != nil {
		return fmt.Errorf("decode message: %w", err)
	}
	if m.CloneOf != "" {
		return cloneError(m.CloneOf)
	}
	if m.Welcome != nil && !s.welcomed {
		s.welcomed = true
		s.held.digest = nil
		s.target.welcome(m.Welcome.Term)
		s.leader.Store(s.addr)
		s.log.Info("session begins", "addr", s.addr)
		if s.cfg.Connected != nil {
			s.cfg.Connected(s.addr)
		}
	}
	if m.Stretch != 0 {
		s.stretch.set(m.Stretch)
	}
	if m.Delta != nil {
		s.apply(m)
	}
	if m.Ack != 0 {
		s.outbox.ack(m.Ack)
	}
	if m.Known != 0 {
		s.lowWater.reach(m.Known)
	}
	if m.Level != 0 && s.cfg.Level != nil {
		s.cfg.Level(m.Level)
	}
	if m.Watch != nil && s.cfg.Watch != nil {
		s.cfg.Watch(*m.Watch)
	}
	if len(m.Roots) > 0 && s.cfg.Trust != nil {
		s.cfg.Trust(m.Roots)
	}
	if m.Renew && s.cfg.Renew != nil {
		s.cfg.Renew()
	}
	if m.Open != nil {
		s.handleOpen(*m.Open)
	}
	return nil
}

// handleOpen serves a reverse stream, or refuses it.
func (s *clientSession) handleOpen(o openRequest) {
	refuse := func(err error) { s.enqueue(upMessage{Refusal: &openRefusal{ID: o.ID, Message: err.Error()}}) }
	select {
	case s.slots <- struct{}{}:
	default:
		refuse(fmt.Errorf("the node serves %d streams already", maxStreams))
		return
	}
	s.group.Go(func() error {
		defer func() { <-s.slots }()
		if err := s.serveReverse(o, refuse); err != nil && s.ctx.Err() == nil {
			s.log.Debug("reverse stream ended", "addr", s.addr, "err", err)
		}
		return nil
	})
}

func (s *clientSession) serveReverse(o openRequest, refuse func(error)) error {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	in, err := s.openSource(ctx, o)
	if err != nil {
		refuse(err)
		return err
	}
	body := &reverseBody{in: in, trailer: http.Header{errorTrailer: nil}}
	defer body.Close()
	answer, err := s.cfg.RPC.Send(ctx, s.addr, rpc.PathReverse+o.ID, body, body.trailer)
	if err != nil {
		return err
	}
	defer answer.Close()
	_, err = io.Copy(io.Discard, answer) // ends when the manager closes the stream
	return err
}

// reverseBody is the body of a reverse stream. An error of its source is sent as a trailer.
type reverseBody struct {
	in      io.ReadCloser
	trailer http.Header
	once    sync.Once
}

// Read implements io.Reader.
func (b *reverseBody) Read(p []byte) (int, error) {
	n, err := b.in.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		b.trailer.Set(errorTrailer, headerText(err.Error()))
		err = io.EOF
	}
	return n, err
}

// Close implements io.Closer.
func (b *reverseBody) Close() (err error) {
	b.once.Do(func() { err = b.in.Close() })
	return err
}

// headerText replaces what a header cannot contain.
func headerText(s string) string {
	out := []byte(reason.Clip(s, maxText))
	for i, c := range out {
		if c < ' ' || c > '~' {
			out[i] = ' '
		}
	}
	return string(out)
}
