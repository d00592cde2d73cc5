package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestKeeperVerifiesPushes: nothing that a sender says changes the snapshots that a keeper has.
func TestKeeperVerifiesPushes(t *testing.T) {
	holder, keeper := newDir(t), newDir(t)
	older := commit(t, holder, database(3), header(1, noon))
	good := commit(t, holder, database(1), header(1, noon))
	next := commit(t, holder, database(2), header(1, noon))
	copyTo(t, keeper, holder, good.ID)
	remote := remoteAt(t, func(w http.ResponseWriter, req *http.Request) {
		keeper.Serve(w, req, func(h Header) error {
			if h.Epoch != 1 {
				return errors.New("wrong epoch")
			}
			return nil
		})
	})
	for want, change := range map[string]func(*lying){
		"does not match its hash": func(l *lying) { l.frame = compressor().EncodeAll([]byte("other"), nil) },
		"unexpected message":      func(l *lying) { l.frame = make([]byte, maxFrame+1) },
		"another snapshot":        func(l *lying) { l.header.ID = good.ID },
		"another set":             func(l *lying) { l.header.Set = "other" },
		"malformed":               func(l *lying) { l.header.ID = "../../packs" },
		"newer version":           func(l *lying) { l.header.Version++ },
		"wrong epoch":             func(l *lying) { l.header.Epoch++ },
		"newer snapshots":         func(l *lying) { l.header = older },
		"cut off":                 func(l *lying) { l.header.Root = nil },
		"is missing":              func(l *lying) { l.header.Root = []Hash{sha256.Sum256(nil)} },
		"1 of 2 volumes":          func(l *lying) { l.header.Volumes = []Volume{{Name: "v"}, {Name: "w"}} },
	} {
		sender := &lying{Repository: holder, header: next}
		change(sender)
		if _, err := remote.Push(t.Context(), sender, next.ID); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		if got := ids(t, keeper); !slices.Equal(got, []string{good.ID}) {
			t.Fatalf("%s: the keeper has %v", want, got)
		}
	}
	wantRestored(t, OpenDir(keeper.dir, "set"), good.ID, database(1))
	for range 2 {
		_, err := remote.Push(t.Context(), holder, next.ID)
		check(t, err)
	}
}

// lying is a source with another header, and with frame in place of every block.
type lying struct {
	*Repository
	header Header
	frame  []byte
}

func (l *lying) open(ctx context.Context, id string) (*Header, feed, func(), error) {
	_, from, done, err := l.Repository.open(ctx, id)
	return &l.header, from.through(func(hashes []Hash, open opener) ([]block, error) {
		blocks, err := from.read(hashes, open)
		for i := range blocks {
			if l.frame != nil {
				blocks[i].frame = l.frame
			}
		}
		return blocks, err
	}), done, err
}

func TestPushRefused(t *testing.T) {
	holder, keeper := newDir(t), newDir(t)
	h := commit(t, holder, database(1), header(1, noon))
	for want, handler := range map[string]http.HandlerFunc{
		"may not do that": func(w http.ResponseWriter, req *http.Request) { keeper.Serve(w, req, nil) },
		"not the holder": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "not the holder", http.StatusForbidden)
		},
		"broke": func(http.ResponseWriter, *http.Request) {},
	} {
		if _, err := remoteAt(t, handler).Push(t.Context(), holder, h.ID); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func shortStalls(t *testing.T) {
	before := stallTimeout
	t.Cleanup(func() { stallTimeout = before })
	stallTimeout = 50 * time.Millisecond
}

func TestStalls(t *testing.T) {
	holder, keeper := newDir(t), newDir(t)
	h := commit(t, holder, database(1), header(1, noon))
	shortStalls(t)
	silent := remoteAt(t, func(_ http.ResponseWriter, req *http.Request) {
		io.Copy(io.Discard, req.Body)
		<-req.Context().Done()
	})
	if _, err := silent.Push(t.Context(), holder, h.ID); !errors.Is(err, ErrStalled) {
		t.Errorf("a silent keeper: %v", err)
	}
	if _, err := Copy(t.Context(), bucketAt(t, silent).Open("set"), holder, h.ID); !errors.Is(err, ErrStalled) {
		t.Errorf("a silent bucket: %v", err)
	}

	// A sender that falls silent does not hold the keeper.
	conn, err := net.Dial("tcp", strings.Split(serve(t, keeper).URL, "/")[2])
	check(t, err)
	defer conn.Close()
	raw, _ := json.Marshal(h)
	fmt.Fprint(conn, "POST /push HTTP/1.1\r\nHost: keeper\r\nConnection: close\r\nContent-Length: 99999\r\n\r\n")
	(&wire{out: conn, progress: func() {}}).send(msgHeader, raw)
	io.Copy(io.Discard, conn) // until the keeper hangs up
	copyTo(t, keeper, holder, h.ID)
}
