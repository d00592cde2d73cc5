package raft

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// A manager can open its vote, its log and its snapshots as an earlier version has sealed them. The sealer of these
// tests adds a checksum, which also covers the associated data.
func TestGolden(t *testing.T) {
	goldentest.CheckValue(t, "ballot", goldentest.Codec[ballot]{
		Encode: func(b ballot) ([]byte, error) {
			mem := hraft.NewInmemStore()
			if err := ballotIn(mem).keep(b); err != nil {
				return nil, err
			}
			return mem.Get([]byte("ballot"))
		},
		Decode: func(sealed []byte) (ballot, error) {
			mem := hraft.NewInmemStore()
			if err := mem.Set([]byte("ballot"), sealed); err != nil {
				return ballot{}, err
			}
			s := ballotIn(mem)
			err := s.load()
			return s.now, err
		},
		Text: goldentest.Exact,
	}, ballot{term: 1 << 40, voteTerm: 300, candidate: []byte("node")})

	type entry struct {
		Content   string
		Committed uint64
	}
	head := hraft.Log{Index: 1 << 40, Term: 300, Type: hraft.LogCommand}
	goldentest.CheckValue(t, "entry", goldentest.Codec[entry]{
		Encode: func(e entry) ([]byte, error) {
			mem, l := hraft.NewInmemStore(), head
			l.Data = []byte(e.Content)
			s := &sealedLog{
				inner: mem, sealer: plainSealer{}, failStop: newFailStop(), covered: new(atomic.Uint64),
				committed: func() uint64 { return e.Committed },
			}
			if err := s.StoreLog(&l); err != nil {
				return nil, err
			}
			err := mem.GetLog(l.Index, &l)
			return l.Data, err
		},
		Decode: func(sealed []byte) (entry, error) {
			l := head
			l.Data = sealed
			committed, err := openEntry(plainSealer{}, l.Index, &l)
			return entry{string(l.Data), committed}, err
		},
		Text: goldentest.Exact,
	}, entry{"content", 258})

	ad := snapshotAD(&hraft.SnapshotMeta{
		Version: 1, ID: "300-1099511627776-1", Index: 1 << 40, Term: 300, ConfigurationIndex: 7,
		Configuration: hraft.Configuration{Servers: []hraft.Server{
			{ID: "a", Address: "10.0.0.1:2377"}, {Suffrage: hraft.Nonvoter, ID: "b", Address: "10.0.0.2:2377"},
		}},
	})
	goldentest.CheckValue(t, "snapshot", goldentest.Codec[string]{
		Encode: func(content string) ([]byte, error) {
			var out bytes.Buffer
			s := &sealedSink{SnapshotSink: sink{&out}, sealer: plainSealer{}, ad: ad, done: func() {}}
			s.buf = append(s.buf, content...)
			err := s.Close()
			return out.Bytes(), err
		},
		Decode: func(sealed []byte) (string, error) {
			r := &sealedReader{
				ad: ad, sealer: plainSealer{}, failed: func(err error) error { return err },
				in: bytes.NewReader(sealed), frame: make([]byte, chunkSize+8),
			}
			content, err := io.ReadAll(r)
			return string(content), err
		},
		Text: goldentest.Exact,
	}, "content")
	goldentest.CheckWords(t, map[string]any{
		"65536": chunkSize, "6164000000000000010200": fmt.Sprintf("%x", chunkAD([]byte("ad"), 258, false)),
		"6164000000000000010201":                 fmt.Sprintf("%x", chunkAD([]byte("ad"), 258, true)),
		"[raft.db snapshots]":                    []string{dbFile, snapshotDir},
		"[dir.part dir.new dir.old dir.damaged]": SiblingDirs("dir"),
	})
}

func ballotIn(mem *hraft.InmemStore) *stableStore {
	inner := newSafeStore(disk{logs: mem, stable: mem})
	return newStableStore(inner, plainSealer{}, newFailStop(), "")
}

type sink struct{ io.Writer }

func (sink) Close() error  { return nil }
func (sink) ID() string    { return "" }
func (sink) Cancel() error { return nil }

// Managers of released versions read each other's entries.
func TestGoldenTransport(t *testing.T) {
	near, far := net.Pipe()
	r := newTestRaft(t)
	r.cfg.Stream = dialled{silentStream{make(chan struct{})}, near}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	defer func() {
		cancel()
		far.Close()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	<-r.Ready()
	goldentest.CheckValue(t, "append-entries", goldentest.Codec[hraft.AppendEntriesRequest]{
		Encode: func(req hraft.AppendEntriesRequest) ([]byte, error) {
			go func() { _ = r.trans.AppendEntries("b", "b:1", &req, &hraft.AppendEntriesResponse{}) }()
			if err := far.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
				return nil, err
			}
			buf := make([]byte, 4<<10)
			n, err := far.Read(buf)
			return buf[:n], err
		},
		Decode: func(data []byte) (req hraft.AppendEntriesRequest, err error) {
			return req, codec.NewDecoderBytes(data[1:], &codec.MsgpackHandle{}).Decode(&req)
		},
		Text: goldentest.Exact,
	}, hraft.AppendEntriesRequest{
		ProtocolVersion: 3, ID: []byte("a"), Addr: []byte("a:1"),
		Term: 300, PrevLogEntry: 70000, PrevLogTerm: 299, LeaderCommitIndex: 69999,
		Entries: []*hraft.Log{{
			Index: 70001, Term: 300, Type: hraft.LogCommand, Data: []byte("content"), Extensions: []byte("mark"),
			AppendedAt: time.Unix(1.7e9, 5).UTC(),
		}},
	})
}

// dialled is a Stream that connects to one other manager.
type dialled struct {
	silentStream
	to net.Conn
}

func (d dialled) Dial(_, _ string, _ time.Duration) (net.Conn, error) { return d.to, nil }
