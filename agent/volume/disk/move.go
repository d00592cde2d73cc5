package disk

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state/reason"
)

// A move is one connection. The sender writes a line with the volumes as JSON, and then passes, each after the byte
// passFollows, and at last the byte complete. The receiver writes a line for each of these when it is on its disk, and
// one each heartbeat to show that it lives. All that the sender writes is one zstd stream, and later passes have only
// the changed pages of a block: a database changes a page in each of many blocks, and its service is down while the
// last pass is sent.
const (
	passFollows = 'p'
	complete    = 'c'

	heartbeat = 2 * time.Second
	silence   = 20 * time.Second
	maxLine   = 1 << 20
	window    = 128 << 10 // of zstd
	// moveEstimate is the copier.Result.Work that the last pass should not exceed, if more passes help.
	moveEstimate = time.Second
)

// answer is a line of the receiver. An empty one is a heartbeat.
type answer struct {
	OK bool `json:"ok,omitempty"`
	// Sealed says that the receiver has the whole volumes.
	Sealed bool   `json:"sealed,omitempty"`
	Error  string `json:"error,omitempty"`
}

// SendOptions say what Send moves.
type SendOptions struct {
	Volumes []string
	// Last is closed when the tasks have stopped.
	Last <-chan struct{}
	// Progress is called up to once a second, and when Ready becomes true, by one goroutine at a time. Optional.
	Progress func(Progress)
}

// Progress is how far a move is.
type Progress struct {
	// Sent counts the bytes of all passes. Size is that of the volumes; 0 until the first pass has ended.
	Sent, Size int64
	// Ready says that little is left, so the tasks should stop.
	Ready bool
}

// sender is the state of Send.
type sender struct {
	SendOptions
	out     *zstd.Encoder
	answers chan answer
	now     Progress
	shown   time.Time
}

// Send copies volumes to the Receive at the other end of conn while their tasks run, and a last time when those have
// stopped. It returns nil when the receiver has sealed them. It closes conn, and changes no volume.
func (d *Disk) Send(ctx context.Context, conn net.Conn, o SendOptions) error {
	ctx, cancel := context.WithCancelCause(ctx)
	s := &sender{SendOptions: o, answers: make(chan answer, 1)}
	s.out, _ = zstd.NewWriter(conn, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(window), zstd.WithEncoderCRC(false)) // the options are valid
	var listening sync.WaitGroup
	defer listening.Wait()
	defer cancel(nil)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	listening.Go(func() { cancel(s.listen(ctx, conn)) })

	volumes, err := d.Describe(ctx, o.Volumes)
	if err == nil {
		err = json.NewEncoder(s.out).Encode(volumes)
	}
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	if a, err := s.await(ctx); err != nil || a.Sealed {
		return err
	}
	p, err := d.start(ctx, volumes, readOnly)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer p.close()
	if err := s.whileRunning(ctx, p); err != nil {
		return err
	}
	// A paused container counts, too: it would go on with the volume that is left behind.
	if err := d.noWriter(ctx, o.Volumes, nil); err != nil {
		return err
	}
	if err := written(s.pass(ctx, p, copier.Request{Still: true, Urgent: true})); err != nil {
		return err
	}
	if err := d.noWriter(ctx, o.Volumes, nil); err != nil {
		return err
	}
	_, _ = s.out.Write([]byte{complete}) // await has its error
	_, err = s.await(ctx)
	cancel(nil) // the receiver returns when the connection ends
	return err
}

// whileRunning makes passes until Last is closed. Once it has reported Ready, it rests before each further pass,
// because the final pass would have to wait for one that is under way.
func (s *sender) whileRunning(ctx context.Context, p *process) error {
	pass := func() (copier.Result, error) { return s.pass(ctx, p, copier.Request{}) }
	const incremental = false // the first pass sends everything
	_, err := converge(moveEstimate, incremental, pass)
	rest := heartbeat
	for err == nil {
		s.now.Ready = true
		s.show()
		select {
		case <-s.Last:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(rest):
		}
		begun := time.Now()
		_, err = pass()
		rest = min(max(heartbeat, time.Since(begun)), silence)
	}
	return err
}

// pass sends one pass, and waits until the receiver has it.
func (s *sender) pass(ctx context.Context, p *process, r copier.Request) (copier.Result, error) {
	_, _ = s.out.Write([]byte{passFollows}) // await has its error
	r.Patch = true
	result, err := p.scan(ctx, r, func(stream io.Reader) error {
		_, err := io.CopyBuffer(s, stream, make([]byte, window))
		return err
	})
	if err != nil {
		return result, cmp.Or(context.Cause(ctx), err)
	}
	s.now.Size = result.Size
	_, err = s.await(ctx)
	return result, err
}

// Write sends bytes of a pass.
func (s *sender) Write(b []byte) (int, error) {
	n, err := s.out.Write(b)
	s.now.Sent += int64(n)
	if time.Since(s.shown) >= time.Second {
		s.show()
	}
	return n, err
}

func (s *sender) show() {
	s.shown = time.Now()
	if s.Progress != nil {
		s.Progress(s.now)
	}
}

// listen passes on the receiver's answers until it fails or is silent.
func (s *sender) listen(ctx context.Context, conn net.Conn) error {
	lines := bufio.NewScanner(conn)
	for {
		var a answer
		_ = conn.SetReadDeadline(time.Now().Add(silence))
		if !lines.Scan() {
			return reason.Errorf("the other node does not answer any more: %w",
				cmp.Or(lines.Err(), io.ErrUnexpectedEOF))
		}
		if err := json.Unmarshal(lines.Bytes(), &a); err != nil || a.Error != "" {
			return cmp.Or(err, errors.New(a.Error))
		}
		if a.OK {
			select {
			case s.answers <- a:
			case <-ctx.Done():
			}
		}
	}
}

// await sends what has been written, and returns the answer to it.
func (s *sender) await(ctx context.Context) (a answer, err error) {
	if err := s.out.Flush(); err != nil {
		return a, cmp.Or(context.Cause(ctx), err)
	}
	select {
	case a = <-s.answers:
	case <-ctx.Done():
		select {
		case a = <-s.answers: // the receiver hangs up after its last answer
		default:
			err = context.Cause(ctx)
		}
	}
	return a, err
}

// Receive fills new volumes with these names from the Send at the other end of conn, and seals them under tag. After an
// error they are gone. It closes conn.
func (d *Disk) Receive(ctx context.Context, conn net.Conn, tag string, names []string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var beating sync.WaitGroup
	defer beating.Wait()
	defer cancel(nil)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	say := func(a answer) {
		_ = conn.SetWriteDeadline(time.Now().Add(silence))
		if err := json.NewEncoder(conn).Encode(a); err != nil { // one write, so lines do not mix
			cancel(reason.Errorf("the other node does not answer any more: %w", err))
		}
	}
	beating.Go(func() {
		for range ctxtime.Ticks(ctx, heartbeat) {
			say(answer{})
		}
	})
	err := d.receive(ctx, conn, tag, names, say)
	if err == nil {
		say(answer{OK: true, Sealed: true})
	} else {
		err = cmp.Or(context.Cause(ctx), err)
		if ctx.Err() == nil {
			say(answer{Error: fmt.Sprintf("%.4000s", err)})
		}
	}
	// To close with unread data would reset the connection, and the sender might not get the answer.
	_ = conn.SetReadDeadline(time.Now().Add(silence))
	_, _ = io.Copy(io.Discard, conn)
	return err
}

func (d *Disk) receive(ctx context.Context, conn net.Conn, tag string, names []string, say func(answer)) error {
	plain, err := zstd.NewReader(conn, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window))
	if err != nil {
		return err
	}
	defer plain.Close()
	r := bufio.NewReaderSize(plain, maxLine)
	var volumes []Volume
	line, err := r.ReadSlice('\n')
	if err == nil {
		err = jsonbody.Unmarshal(line, &volumes)
	}
	if err != nil {
		return reason.Errorf("read which volumes come: %w", err)
	}
	if !slices.EqualFunc(volumes, names, func(v Volume, name string) bool { return v.Name == name }) {
		return reason.Errorf("the other node does not send %s", nameVolumes(names))
	}
	given, in, err := d.create(ctx, tag, volumes)
	if errors.Is(err, errSealed) {
		return nil
	} else if err != nil {
		return err
	}
	defer in.Close()
	stop := context.AfterFunc(given, func() { _ = conn.Close() }) // another attempt may take the tag
	defer stop()
	for {
		say(answer{OK: true})
		switch next, err := r.ReadByte(); {
		case err != nil:
			return reason.Errorf("the transfer from the other node was interrupted: %w", err)
		case next == complete:
			stop()
			return in.Seal()
		}
		if err := snapshot.Decode(r, in); err != nil {
			return err
		}
		if in.result.Grave { // the original is removed after a move
			return errors.New(in.Note() + ": move the volume to another node, or export and import it")
		}
	}
}
