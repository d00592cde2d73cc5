package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/meshswarm/meshswarm/state/reason"
)

// Nodes exchange messages of a kind, a length of four bytes, and a body. A push is one request that both sides write
// at once: the sender begins with the header, the receiver asks for blocks until it has all, and then says it is done.
const (
	msgHeader = 'H'
	msgWant   = 'W' // hashes; the answer is a msgBlock for each
	msgBlock  = 'B'
	msgDone   = 'D'
	msgError  = 'E' // a position in wireErrors, and a text
)

var wireErrors = []error{nil, ErrDamaged, ErrNotFound, ErrSuperseded, ErrVersion}

// peerError is an error that the other node has sent.
type peerError struct {
	text string
	kind error
}

func (e peerError) Error() string { return e.text }
func (e peerError) Unwrap() error { return e.kind }

// wire is one side of an exchange of messages with another node.
type wire struct {
	in       io.Reader
	out      io.Writer
	progress func()
	sent     int64
}

func (w *wire) send(kind byte, body []byte) error {
	w.progress()
	n, err := w.out.Write(append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(body))), body...))
	w.sent += int64(n)
	return err
}

// finish sends the outcome.
func (w *wire) finish(err error) {
	if err == nil {
		w.send(msgDone, nil)
		return
	}
	kind := max(0, slices.IndexFunc(wireErrors, func(kind error) bool { return errors.Is(err, kind) }))
	w.send(msgError, fmt.Appendf([]byte{byte(kind)}, "%.1000s", err))
}

// receive returns a message of the given kind, or io.EOF for msgDone.
func (w *wire) receive(kind byte, limit uint32) ([]byte, error) {
	in := watched{w.in, w.progress}
	var head [5]byte
	_, err := io.ReadFull(in, head[:])
	length := binary.BigEndian.Uint32(head[1:])
	body := make([]byte, min(length, max(limit, 4096)))
	if err == nil {
		_, err = io.ReadFull(in, body)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("the connection broke: %v", err)
	case head[0] == msgError && len(body) > 0 && int(body[0]) < len(wireErrors):
		return nil, peerError{printable(string(body[1:])), wireErrors[body[0]]}
	case head[0] == msgDone && kind != msgBlock:
		return nil, io.EOF
	case head[0] != kind || length > limit:
		return nil, errors.New("the other node sent an unexpected message")
	}
	return body, nil
}

// printable makes another party's text fit for an error message.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, fmt.Sprintf("%.1000s", strings.TrimSpace(text)))
}

func (w *wire) receiveBlocks(hashes []Hash, open opener) ([]block, error) {
	blocks := make([]block, len(hashes))
	for i, h := range hashes {
		frame, err := w.receive(msgBlock, maxFrame)
		if err != nil {
			return nil, err
		}
		if blocks[i], err = open(h, frame); err != nil {
			return nil, err
		}
	}
	return blocks, nil
}

// answer sends the blocks that the next message asks for.
func (w *wire) answer(read readFunc, open opener) error {
	raw, err := w.receive(msgWant, batchSize*sha256.Size)
	if err != nil {
		return err
	}
	if len(raw)%sha256.Size != 0 {
		return errors.New("the other node sent a malformed list of hashes")
	}
	blocks, err := read(splitHashes(raw), open)
	for _, b := range blocks {
		if err == nil {
			err = w.send(msgBlock, b.frame)
		}
	}
	return err
}

// Serve answers a request of a Remote, whose URL is the request's without the last element. The caller decides who may
// ask. A nil accept allows only reading. Otherwise accept is asked about an incoming snapshot twice, before the first
// block and before the snapshot is stored. No request removes or replaces anything, and a snapshot that is older than
// the repository's newest is refused. So a sender cannot displace the snapshots that Keep retains for past hours and
// days.
func (r *Repository) Serve(rw http.ResponseWriter, req *http.Request, accept func(Header) error) {
	control := http.NewResponseController(rw)
	w := &wire{in: req.Body, out: rw, progress: func() {
		control.SetReadDeadline(time.Now().Add(stallTimeout))
		control.SetWriteDeadline(time.Now().Add(stallTimeout))
	}}
	switch action := path.Base(req.URL.Path); {
	case action == "snapshots":
		headers, err := r.Snapshots(req.Context())
		for _, h := range headers {
			raw, _ := json.Marshal(h) // it was read from JSON
			w.send(msgHeader, raw)
		}
		w.finish(err)
	case action == "blocks":
		r.noteAsked(req.URL.Query().Get("id"))
		w.finish(w.answer(r.anyReader(req.Context()), checkBlock))
	case action == "wal-objects":
		w.finish(r.serveWALList(req.Context(), w))
	case action == "wal-ends":
		w.finish(r.serveWALEnds(req.Context(), w))
	case action == "wal":
		w.finish(r.serveWAL(req.Context(), w))
	case action == ActionPushWAL && req.Method == http.MethodPost && accept != nil:
		w.finish(r.servePushWAL(req.Context(), w, accept))
	case action == "push" && req.Method == http.MethodPost && accept != nil:
		control.EnableFullDuplex()             // HTTP/2 needs none
		rw.Header().Set("Connection", "close") // net/http cannot go on after such a request if its body is not read
		w.finish(r.servePush(req.Context(), w, control.Flush, accept))
		control.Flush()
	default:
		reason.HTTPError(rw, reason.Public("this node may not do that with the snapshots"), http.StatusForbidden)
	}
}

// anyReader reads blocks of a node's repository, and lists the packs only if the index lacks one.
func (r *Repository) anyReader(ctx context.Context) readFunc {
	return func(hashes []Hash, open opener) ([]block, error) {
		s := r.cachedStore(0)
		if slices.ContainsFunc(hashes, func(h Hash) bool { return !s.index.has(h) }) {
			if err := s.refresh(ctx); err != nil {
				return nil, err
			}
		}
		return s.read(ctx, hashes, open)
	}
}

func (r *Repository) servePush(ctx context.Context, w *wire, flush func() error, accept func(Header) error) error {
	raw, err := w.receive(msgHeader, maxDocument)
	if err != nil {
		return err
	}
	h, err := parseHeader(raw)
	if err != nil {
		return err
	}
	// Even an empty request is sent: it tells the sender of progress.
	fetch := func(hashes []Hash, open opener) ([]block, error) {
		if err := cmp.Or(w.send(msgWant, joinHashes(hashes)), flush()); err != nil {
			return nil, err
		}
		return w.receiveBlocks(hashes, open)
	}
	_, err = r.receive(ctx, &h, feed{read: fetch}, func(newest *Header) error {
		if NewestFirst(*newest, h) < 0 {
			return fmt.Errorf("snapshot %s: %w (%s)", h.ID, ErrSuperseded, newest.ID)
		}
		return accept(h)
	})
	return err
}

// Remote is a repository on another node, whose handler at URL calls Repository.Serve. Client must have no Timeout:
// every call gives up by itself after a minute without progress.
type Remote struct {
	Client *http.Client
	URL    string
}

// call sends a request that begins with one message, and lets talk do the rest. talk can send further messages only in
// a push.
func (m *Remote) call(ctx context.Context, action string, kind byte, first []byte, talk func(*wire) error) error {
	ctx, dog := watch(ctx)
	defer dog.stop()
	var start bytes.Buffer
	w := &wire{out: &start, progress: dog.progress}
	w.send(kind, first)
	method, body := http.MethodGet, io.Reader(&start)
	if action == ActionPushWAL {
		method, body = http.MethodPost, watched{body, dog.progress}
	} else if action == "push" {
		method = http.MethodPost
		rest, out := io.Pipe()
		context.AfterFunc(ctx, func() { rest.Close() })
		w.out, body = out, struct {
			io.Reader
			io.Closer
		}{io.MultiReader(&start, rest), rest}
	}
	req, err := http.NewRequestWithContext(ctx, method, m.URL+"/"+action, body)
	if err != nil {
		return err
	}
	req.Close = action == "push" // else a server that refuses would first wait for the end of the body
	resp, err := m.Client.Do(req)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 1000))
		refusal := reason.FromHeader(resp.Header, printable(string(text)))
		return reason.Errorf("%s: %s", http.StatusText(resp.StatusCode), refusal)
	}
	w.in = resp.Body
	if err := talk(w); err != nil && err != io.EOF {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// Push is Copy to the remote repository. It counts all bytes that it sends. Only the newest snapshot can be pushed.
func (m *Remote) Push(ctx context.Context, src Source, id string) (sent int64, err error) {
	// The receiver verifies each block. The sender verifies only after a failure, to discard its damaged blocks.
	if sent, err = m.push(ctx, src, id, passBlock); !errors.Is(err, ErrDamaged) {
		return sent, err
	}
	more, err := m.push(ctx, src, id, checkBlock)
	return sent + more, err
}

func (m *Remote) push(ctx context.Context, src Source, id string, open opener) (sent int64, err error) {
	h, from, done, err := src.open(ctx, id)
	if err != nil {
		return 0, err
	}
	defer done()
	raw, err := json.Marshal(h)
	if err != nil {
		return 0, err
	}
	err = m.call(ctx, "push", msgHeader, raw, func(w *wire) (err error) {
		for err == nil {
			err = w.answer(from.read, open)
		}
		sent = w.sent
		return err
	})
	return sent, err
}

// Snapshots implements Source.
func (m *Remote) Snapshots(ctx context.Context) (headers []Header, err error) {
	err = m.call(ctx, "snapshots", msgDone, nil, func(w *wire) error {
		for size := 0; size < 32<<20; {
			raw, err := w.receive(msgHeader, maxDocument)
			if err != nil {
				return err
			}
			h, err := parseHeader(raw)
			if err != nil {
				return err
			}
			headers, size = append(headers, h), size+len(raw)
		}
		return errors.New("the list of snapshots is too long")
	})
	slices.SortFunc(headers, NewestFirst)
	return headers, err
}

func (m *Remote) open(ctx context.Context, id string) (*Header, feed, func(), error) {
	headers, err := m.Snapshots(ctx)
	if err != nil {
		return nil, feed{}, nil, err
	}
	h, err := findHeader(headers, id)
	read := func(hashes []Hash, open opener) (blocks []block, err error) {
		if len(hashes) == 0 {
			return nil, nil
		}
		err = m.call(ctx, "blocks?id="+h.ID, msgWant, joinHashes(hashes), func(w *wire) (err error) {
			if blocks, err = w.receiveBlocks(hashes, open); err == nil {
				io.CopyN(io.Discard, w.in, 16) // the end, so that the connection is used again
			}
			return err
		})
		return blocks, err
	}
	return h, feed{read: read}, func() {}, err
}
