package raft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"testing"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/testing/bubbletest"
	"github.com/meshswarm/meshswarm/state"
)

// plainSealer adds marks instead of encrypting, so that tests can see the associated data.
type plainSealer struct{}

func (plainSealer) Seal(ad, plain []byte) []byte {
	var sum [8]byte
	for i, c := range append(append([]byte{}, ad...), plain...) {
		sum[i%8] = sum[i%8]*31 + c
	}
	return append(sum[:], plain...)
}

func (s plainSealer) Open(ad, sealed []byte) ([]byte, error) {
	if len(sealed) < 8 || !bytes.Equal(s.Seal(ad, sealed[8:]), sealed) {
		return nil, errors.New("not authentic")
	}
	return sealed[8:], nil
}

// silentStream is a Stream that never gets a connection.
type silentStream struct{ closed chan struct{} }

func (d silentStream) Accept() (net.Conn, error) { <-d.closed; return nil, net.ErrClosed }
func (d silentStream) Close() error {
	select {
	case <-d.closed:
	default:
		close(d.closed)
	}
	return nil
}
func (silentStream) Addr() net.Addr                                      { return advertised("silent:1") }
func (silentStream) Dial(_, _ string, _ time.Duration) (net.Conn, error) { return nil, net.ErrClosed }

func newTestRaft(t *testing.T) *Raft {
	t.Helper()
	r, err := New(Config{
		NodeID: "a", Addr: "a:1", Dir: t.TempDir(), Store: state.New(), Stream: silentStream{make(chan struct{})},
		Sealer: plainSealer{}, Bootstrap: true,
		HeartbeatTimeout: 50 * time.Millisecond, ElectionTimeout: 50 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func nodeBatch(id string) state.Batch {
	return state.Batch{Time: time.Unix(1, 0), Ops: []state.Op{{Action: state.Create, Object: &state.Node{ID: id}}}}
}

// An entry that cannot be read stops the manager. One of a newer program is not damage: that program can continue where
// this one stopped.
func TestUnknownEntryEndsRun(t *testing.T) {
	bubbletest.Test(t, func(t *testing.T) {
		for _, tt := range []struct {
			entry   []byte
			want    error
			damaged bool
		}{{[]byte{1, '{'}, state.ErrInvalid, true}, {[]byte{state.Level + 1, '{', '}'}, state.ErrNewer, false}} {
			r := newTestRaft(t)
			ended := make(chan error, 1)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			go func() { ended <- r.Run(ctx) }()
			<-r.Ready()
			for !r.IsLeader() {
				if ctxtime.Sleep(ctx, 10*time.Millisecond) != nil {
					t.Fatal("the only manager does not lead")
				}
			}
			if err := r.node.Apply(tt.entry, enqueueTimeout).Error(); err != nil {
				t.Fatal(err)
			}
			var failure *StorageError
			if err := <-ended; !errors.Is(err, tt.want) || !errors.As(err, &failure) || failure.Damaged != tt.damaged {
				t.Errorf("%q: Run: %+v", tt.entry, err)
			}
		}
	})
}

func TestSealedSnapshots(t *testing.T) {
	for _, size := range []int{0, 1, chunkSize - 1, chunkSize, chunkSize + 1, 3 * chunkSize, 3*chunkSize + 17} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			store, path, id := writeSnapshot(t, size)
			list, err := store.List()
			if err != nil || len(list) != 1 || list[0].Size != int64(size) {
				t.Fatalf("list: %+v, %v", list, err)
			}
			meta, r, err := store.Open(id)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(r)
			_ = r.Close()
			if err != nil || len(got) != size || meta.Size != int64(size) || !bytes.Equal(got, content(size)) {
				t.Errorf("read %d bytes, size %d: %v", len(got), meta.Size, err)
			}
			_ = path
		})
	}
}

func content(size int) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(i * 7)
	}
	return b
}

func writeSnapshot(t *testing.T, size int) (*sealedSnapshots, string, string) {
	t.Helper()
	dir := t.TempDir()
	files, err := hraft.NewFileSnapshotStoreWithLogger(dir, 1, newLogger(newTestRaft(t).log))
	if err != nil {
		t.Fatal(err)
	}
	store := newSealedSnapshots(files, plainSealer{}, newFailStop(), dir)
	_, trans := hraft.NewInmemTransport("a")
	sink, err := store.Create(1, 5, 1, hraft.Configuration{}, 1, trans)
	if err != nil {
		t.Fatal(err)
	}
	data := content(size)
	for len(data) > 0 {
		n := min(len(data), 10_000)
		if _, err := sink.Write(data[:n]); err != nil {
			t.Fatal(err)
		}
		data = data[n:]
	}
	for range 2 { // Close is idempotent
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return store, filepath.Join(dir, snapshotDir, sink.ID(), "state.bin"), sink.ID()
}

func TestSealedReaderRefuses(t *testing.T) {
	frame := chunkSize + 8
	var sealed []byte
	for n := range uint64(3) {
		sealed = append(sealed, plainSealer{}.Seal(chunkAD([]byte("id"), n, n == 2),
			content(chunkSize)[:chunkSize-int(n/2)])...)
	}
	for name, data := range map[string][]byte{
		"empty":            nil,
		"without the last": sealed[:2*frame],
		"cut inside":       sealed[:2*frame+100],
		"first two swap": append(append(append([]byte{}, sealed[frame:2*frame]...), sealed[:frame]...),
			sealed[2*frame:]...),
		"one left out":  append(append([]byte{}, sealed[:frame]...), sealed[2*frame:]...),
		"more after it": append(append([]byte{}, sealed...), 1),
	} {
		r := &sealedReader{
			ad:     []byte("id"),
			sealer: plainSealer{},
			failed: func(err error) error { return err },
			in:     bytes.NewReader(data),
			frame:  make([]byte, frame),
		}
		if _, err := io.ReadAll(r); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
	r := &sealedReader{
		ad:     []byte("id"),
		sealer: plainSealer{},
		failed: func(err error) error { return err },
		in:     bytes.NewReader(sealed),
		frame:  make([]byte, frame),
	}
	if got, err := io.ReadAll(r); err != nil || len(got) != 3*chunkSize-1 {
		t.Errorf("whole: %d bytes, %v", len(got), err)
	}
}
